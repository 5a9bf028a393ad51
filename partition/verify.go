package partition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/work"
)

// verifier lets concurrent calls of VerifyLeader share one check with the followers, called a round. Calls that arrive
// during a round wait for the next round, because a check that began before a call does not prove that the replica
// still leads.
type verifier struct {
	*env
	replica  interface{ Deposed() bool }
	instance *atomic.Pointer[instance]
	standsIn func() bool
	acks     ackTracker

	mu            sync.Mutex
	running, next *verifyRound
}

func (v *verifier) busy() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.running != nil
}

type verifyRound struct {
	done chan struct{}
	err  error
}

// VerifyLeader asks a majority to confirm that this replica is still the leader. Concurrent calls share one check. It
// does not wake a sleeping partition.
func (p *Partition) VerifyLeader(ctx context.Context) error { return p.engine.verifyLeader(ctx) }

// awaitRound returns nil when the round has a result.
func (v *verifier) awaitRound(ctx context.Context, r *verifyRound) error {
	for !v.replica.Deposed() {
		select {
		case <-r.done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%w: no majority confirmed the leader: %w", ErrTimedOut, ctx.Err())
		case <-v.life.closing:
			return ErrClosed
		case <-time.After(DeposedPoll):
		}
	}
	return ErrNotLeader
}

// joinRound returns a round that begins after the call, or nil on a stand-in. A leader does not fall asleep during a
// round.
func (v *verifier) joinRound() *verifyRound {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.standsIn() {
		return nil
	}
	r := v.next
	if r == nil {
		r = &verifyRound{done: make(chan struct{})}
		if v.running == nil {
			v.running = r
			go v.verifyRounds(r)
		} else {
			v.next = r
		}
	}
	return r
}

var errGroupEnded = errors.New("the group ended")

// verifyOnce returns nil when a majority of the voters has accepted a request that was sent after the call. Raft's own
// check is not enough: it also counts learners, and responses that were already in transit.
func (v *verifier) verifyOnce(g *instance) error {
	if g == nil {
		return errGroupEnded
	}
	w, term := &v.acks, g.raft.CurrentTerm()
	since := w.asked.Load()
	answer := make(chan error, 1)
	go func() { answer <- g.await(g.raft.VerifyLeader()) }()
	select {
	case err := <-answer:
		if err != nil {
			return err
		}
	case <-g.ended:
		return errGroupEnded
	}
	for {
		if w.majority(g.raft.GetConfiguration().Configuration(), v.o.Self.ServerID(), term, since) {
			return nil
		}
		if g.raft.State() != raft.Leader || g.raft.CurrentTerm() != term {
			return raft.ErrLeadershipLost
		}
		select {
		case <-w.news:
		case <-time.After(verifyPoll):
		case <-g.ended:
			return errGroupEnded
		}
	}
}

const verifyPoll = 100 * time.Millisecond // how often verifyOnce checks that this replica still leads

// ackTracker records which of the leader's requests each follower has accepted.
type ackTracker struct {
	asked atomic.Uint64 // number of requests sent so far
	news  chan struct{} // signals an accepted request; capacity 1

	mu       sync.Mutex
	term     uint64
	accepted map[raft.ServerID]uint64 // the number of the newest request that each replica has accepted in term
}

func (w *ackTracker) accept(id raft.ServerID, term, request uint64) {
	w.mu.Lock()
	if term > w.term {
		w.term, w.accepted = term, make(map[raft.ServerID]uint64)
	}
	if term == w.term {
		w.accepted[id] = max(w.accepted[id], request)
	}
	w.mu.Unlock()
	work.Signal(w.news)
}

// forget frees the record of a term that is over.
func (w *ackTracker) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.term, w.accepted = 0, nil
}

// majority reports whether a majority of the voters, counting this replica, has accepted a request in the given term
// whose number is greater than the argument since.
func (w *ackTracker) majority(c raft.Configuration, self raft.ServerID, term, since uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, voters := 0, 0
	for _, s := range c.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == self || w.term == term && w.accepted[s.ID] > since {
			n++
		}
	}
	return n > voters/2
}

// verifyRounds runs the leadership check r, and then the checks that were requested meanwhile. Raft may never answer
// during its shutdown, so a check also ends when the group stops, and VerifyLeader also returns on Close.
func (v *verifier) verifyRounds(r *verifyRound) {
	for r != nil {
		r.err = v.verifyOnce(v.instance.Load())
		close(r.done)
		v.mu.Lock()
		r, v.next = v.next, nil
		v.running = r
		v.mu.Unlock()
	}
}
