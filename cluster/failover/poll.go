package failover

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/wire"
)

// lateAnswer is an answer that arrived after its round. Later rounds use it if that voter is late again.
type lateAnswer struct {
	answer
	askedIn uint64 // the local replica's term at the time of the question
	arrived time.Time
}

// reply holds one broker's answers, in the order of the questions. They are nil if the request has failed.
type reply struct {
	node    int32
	answers []answer
}

// poll asks each broker about its groups, and waits for the answers until the round times out.
func (f *Driver) poll(ctx context.Context, perNode map[int32][]*asked) {
	began, replies, over := time.Now(), make(chan reply), make(chan struct{})
	defer close(over)
	for node, groups := range perNode {
		payload := make([]byte, 0, len(groups)*questionSize)
		for _, g := range groups {
			payload = f.question(g, node).encode(payload)
		}
		f.wg.Go(func() {
			r := reply{node, f.call(ctx, node, payload)}
			select {
			case replies <- r:
			case <-over:
				f.keepLate(groups, r, began)
			}
		})
	}
	timeout := time.NewTimer(f.t.RoundTimeout)
	defer timeout.Stop()
	for range len(perNode) {
		select {
		case r := <-replies:
			for i, a := range r.answers {
				g := perNode[r.node][i]
				for _, v := range g.voters {
					if v.Node == r.node {
						g.answers[v] = a
					}
				}
			}
		case <-timeout.C:
			return
		}
	}
}

func (f *Driver) call(ctx context.Context, node int32, questions []byte) []answer {
	ctx, cancel := context.WithTimeout(ctx, f.t.Unheard)
	defer cancel()
	b, err := f.net.Call(ctx, node, wire.KindRound, questions)
	if err != nil {
		return nil
	}
	answers, err := decodeAnswers(b)
	if err != nil || len(answers) != len(questions)/questionSize {
		return nil
	}
	return answers
}

// keepLate saves the answers to a round that is over. The news that a voter has no leader ends the pause before the
// next round.
func (f *Driver) keepLate(groups []*asked, r reply, began time.Time) {
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, a := range r.answers {
		o := groups[i].o
		if o.late == nil {
			o.late = map[int32]lateAnswer{}
		}
		if a.lost && !o.late[r.node].lost {
			o.next = now
			f.Kick()
		}
		o.late[r.node] = lateAnswer{answer: a, askedIn: groups[i].term, arrived: now}
		o.roundTrip = now.Sub(began)
	}
}

// addLateLocked fills the gaps in a round with late answers. An answer is valid until the next one is due, unless an
// election has reached the local replica since the question.
func (f *Driver) addLateLocked(g *asked, now time.Time) {
	for _, v := range g.voters {
		late, ok := g.o.late[v.Node]
		_, answered := g.answers[v]
		switch {
		case !ok:
		case answered, f.gone(v.Node), late.askedIn != g.term,
			now.Sub(late.arrived) > f.t.RoundTimeout+2*maxRetry:
			delete(g.o.late, v.Node)
		default:
			g.answers[v] = late.answer
		}
	}
}
