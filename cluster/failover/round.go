package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// asked holds the answers of one group's voters to one poll.
type asked struct {
	o       *orphan
	voters  []partition.Replica
	answers map[partition.Replica]answer
}

// round polls the other voters of the groups in batch, and acts on the answers.
func (f *Driver) round(ctx context.Context, batch []*orphan) {
	groups := make([]*asked, 0, len(batch))
	perNode := make(map[int32][]int) // node -> groups to ask it about, by position in groups
	for _, o := range batch {
		g := &asked{o: o, answers: make(map[partition.Replica]answer)}
		mine, ok := f.answerFor(o.r)
		if ok && f.forgetIfLed(o, mine) {
			continue
		}
		if ok {
			g.voters = o.r.Voters()
			if o.claims {
				g.voters = OrderVoters(g.voters, &[]partition.Replica{o.r.Self})
			}
			g.answers[o.r.Self] = mine
			if mine.state != stateLeader {
				for _, v := range g.voters {
					if v.Node != f.self && !f.gone(v.Node) {
						perNode[v.Node] = append(perNode[v.Node], len(groups))
					}
				}
			}
		}
		groups = append(groups, g)
	}
	type reply struct {
		node    int32
		answers []answer
		asked   []int
	}
	replies := make(chan reply, len(perNode))
	cctx, cancel := context.WithTimeout(ctx, f.t.RoundTimeout)
	defer cancel()
	for node, which := range perNode {
		payload := make([]byte, 0, len(which)*questionSize)
		for _, i := range which {
			payload = f.question(groups[i], node).encode(payload)
		}
		f.wg.Go(func() {
			r := reply{node: node, asked: which}
			if b, err := f.net.Call(cctx, node, wire.KindRound, payload); err == nil {
				if s, err := decodeAnswers(b); err == nil && len(s) == len(which) {
					r.answers = s
				}
			}
			replies <- r
		})
	}
	for range len(perNode) {
		r := <-replies
		if r.answers == nil {
			continue
		}
		for k, i := range r.asked {
			for _, v := range groups[i].voters {
				if v.Node == r.node {
					groups[i].answers[v] = r.answers[k]
				}
			}
		}
	}
	if ctx.Err() != nil {
		return
	}
	var stand []*Replica
	for _, g := range groups {
		switch {
		case !f.conclude(g):
		case g.o.woken:
			f.timeoutNow(g.o.r)
		default:
			stand = append(stand, g.o.r)
		}
	}
	f.campaign(stand)
	f.Kick()
}

func (f *Driver) question(g *asked, node int32) question {
	mine := g.answers[g.o.r.Self]
	q := question{asker: g.o.r.Self, term: mine.term, last: logPosition{mine.lastTerm, mine.lastIndex}}
	for _, v := range g.voters {
		if v.Node == node {
			q.group = v.ID
			q.before = before(g.o.r.Self, v, g.voters)
		}
	}
	return q
}

// campaign starts an election on each replica, and counts it.
func (f *Driver) campaign(stand []*Replica) {
	for _, r := range stand {
		if f.timeoutNow(r) {
			f.Elections.Add(1)
		}
	}
}

// timeoutNow sends a replica a TimeoutNow, and reports whether it did. It does not wait, because Raft may be busy.
func (f *Driver) timeoutNow(r *Replica) bool {
	// Allow only one pending TimeoutNow, because a second request would depose the replica after it has won.
	ra := r.Raft()
	was := r.electing.Load()
	if ra == nil || was == ra || !r.electing.CompareAndSwap(was, ra) {
		return false
	}
	over := func() { r.electing.CompareAndSwap(ra, nil) }
	// Check the state after the swap, because the replica may have won the previous election.
	if ra.State() != raft.Follower {
		over()
		return false
	}
	f.wg.Go(func() {
		err := f.net.TimeoutNow(r.Self.ID)
		if err != nil {
			f.log.Debug("Starting an election", "replica", r.Self.String(), "err", err)
		}
		if errors.Is(err, transport.ErrTimeout) {
			time.AfterFunc(campaignTimeout, over) // the TimeoutNow may still be in Raft's inbox
			return
		}
		over()
	})
	return true
}

// conclude acts on one group's answers, and reports whether the local replica should campaign now.
func (f *Driver) conclude(g *asked) (stand bool) {
	now := time.Now()
	o := g.o
	f.mu.Lock()
	defer f.mu.Unlock()
	o.busy = false
	o.rounds++
	// The replica was closed or has slept in the meantime.
	if len(g.voters) == 0 || (o.woken && f.orphans[o.r.Self.ID] != o) {
		f.forgetLocked(o)
		return false
	}
	grace := o.candidate.IsZero() || now.Sub(o.candidate) < f.t.CandidateGrace
	v := decide(o.r.Self, g.voters, g.answers, grace)
	if v == verdictCampaign && f.promisedLocked(o.r.Self, now) {
		v = verdictDefer
	}
	if v != verdictCandidate && v != verdictCampaign && v != verdictRestart {
		o.candidate = time.Time{}
	}
	switch v {
	case verdictLed:
		o.rounds, o.suspect = 0, suspicion{}
		o.next = now.Add(time.Second)
		if g.answers[o.r.Self].state == stateLeader {
			f.forgetLocked(o)
		}
	case verdictCampaign:
		o.candidate = now
		o.next = now.Add(f.t.CandidateGrace / 4)
		stand = true
	case verdictCandidate:
		if o.candidate.IsZero() {
			o.candidate = now
		}
		o.next = now.Add(f.t.RoundRetry)
	case verdictDefer:
		o.next = now.Add(f.t.DeferFor)
	case verdictRestart:
		o.next = now.Add(f.t.RoundRetry << min(o.rounds, 3))
		if now.Sub(o.candidate) >= f.t.CandidateStuck {
			o.candidate = time.Time{}
			f.wg.Go(func() { f.replicas.Restart(o.r.Self.ID) })
		}
	default:
		o.next = now.Add(min(f.t.RoundRetry<<min(o.rounds, 8), maxRetry))
	}
	return stand
}

// answerFor returns the answer about a local replica. ok is false if it is not open, or sleeps.
func (f *Driver) answerFor(r *Replica) (answer, bool) {
	p := r.Partition()
	if p == nil {
		return answer{}, false
	}
	ra := p.Raft()
	if ra == nil {
		return answer{}, false
	}
	voters := Voters(ra)
	s := answer{term: ra.CurrentTerm(), leader: Leader(ra), voter: slices.Contains(voters, r.Self) && (p.Writable() || len(voters) == 1)}
	switch ra.State() {
	case raft.Follower:
		s.state = stateFollower
		if r.electing.Load() == ra {
			s.state, s.leader = stateCandidate, partition.Replica{} // it is about to become a candidate
		}
	case raft.Candidate:
		s.state = stateCandidate
	case raft.Leader:
		s.state = stateLeader
		s.leader = r.Self
	default:
		return answer{}, false
	}
	s.lastIndex = ra.LastIndex()
	s.lastTerm, _ = p.Term(s.lastIndex)
	s.lost = s.state != stateLeader && (s.leader == (partition.Replica{}) || f.gone(s.leader.Node))
	return s, true
}

// Answer responds to another broker's poll. If a local follower has also lost its leader and the asking replica is more
// up to date, the follower postpones its own election, so that the two do not split the vote.
func (f *Driver) Answer(payload []byte) ([]byte, error) {
	qs, err := decodeQuestions(payload)
	if err != nil {
		return nil, err
	}
	if f.OnPoll != nil {
		polls := make([]Poll, len(qs))
		for i, q := range qs {
			polls[i] = Poll{Replica: q.group, By: q.asker}
		}
		f.OnPoll(polls)
	}
	now := time.Now()
	out := make([]byte, 0, len(qs)*answerSize)
	for _, q := range qs {
		var s answer
		if r, ok := f.replicas.Get(q.group); ok {
			if s, ok = f.answerFor(r); ok && s.state != stateLeader {
				if s.leader == q.asker {
					s.lost = true // the known leader is the one asking, so it no longer leads
				}
				f.mu.Lock()
				mine := answer{lastTerm: s.lastTerm, lastIndex: s.lastIndex}
				asker := answer{lastTerm: q.last.term, lastIndex: q.last.index}
				if s.lost && (better(asker, mine) || !better(mine, asker) && q.before) {
					f.promiseLocked(q.group, q.asker, now)
				} else if s.lost {
					f.hurryLocked(f.orphans[q.group], now)
				}
				f.mu.Unlock()
			}
		}
		out = s.encode(out)
	}
	return out, nil
}

func (f *Driver) promisedLocked(self partition.Replica, now time.Time) bool {
	p, ok := f.promises[self.ID]
	return ok && now.Before(p.until)
}

// promiseLocked postpones a replica's election in favor of another replica. It does nothing if the previous
// postponement is still in effect or has only just expired, because a replica that can never win must not block this
// one forever.
func (f *Driver) promiseLocked(group uint64, to partition.Replica, now time.Time) {
	if p, ok := f.promises[group]; ok && now.Before(p.until.Add(f.t.DeferFor)) {
		return
	}
	f.promises[group] = promise{to: to, until: now.Add(f.t.DeferFor)}
}

// promise keeps a replica from starting an election for a while, in favor of a more up-to-date replica.
type promise struct {
	to    partition.Replica
	until time.Time
}
