package controller

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var errYielding = errors.New("controller: another election is in progress")

// Election lets the failover driver follow this member's elections (safety rules 17 and 23). It is safe for concurrent
// use.
type Election struct {
	c           *Controller
	preVoteTerm atomic.Uint64 // of the latest pre-vote request
	yielded     atomic.Pointer[time.Time]
}

// Election returns the failover driver's view of this member.
func (c *Controller) Election() *Election { return &c.election }

// Raft returns the member's Raft instance.
func (e *Election) Raft() *raft.Raft { return e.c.raft.Load() }

// Term returns the term of a local entry.
func (e *Election) Term(index uint64) (uint64, bool) { return group{e.c}.Term(index) }

// Writable reports whether this member could lead.
func (e *Election) Writable() bool { return e.c.mayVote() && !group{e.c}.Stalled() }

// SavingVote reports whether Raft is writing a term or a vote.
func (e *Election) SavingVote() bool { return e.c.endpoint.Saving() }

// PreVoting reports whether Raft is a candidate that has only asked for pre-votes so far.
func (e *Election) PreVoting() bool {
	r := e.Raft()
	return r.State() == raft.Candidate && !e.SavingVote() && r.CurrentTerm() < e.preVoteTerm.Load()
}

// YieldToElection keeps Raft's own timer from starting a rival election, for the time of a leader lease.
func (e *Election) YieldToElection() { e.yielded.Store(new(time.Now())) }

// beginPreVote records a pre-vote request for a term. It returns an error if the request must not be sent.
func (e *Election) beginPreVote(term uint64) error {
	e.preVoteTerm.Store(term)
	if since := e.yielded.Load(); since != nil && time.Since(*since) < e.c.o.Timing.Lease {
		return errYielding
	}
	return nil
}
