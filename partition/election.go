package partition

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// This file lets the failover driver follow an election, and keeps Raft's timer from disturbing it (safety rule 23).

// Elections is a transport that keeps elections going while terms and votes are being saved.
type Elections interface {
	AdaptElections(r *raft.Raft)
	Saving() bool
}

// SavingVote reports whether Raft is writing a term or a vote.
func (gr *Group) SavingVote() bool {
	g := gr.running.Load()
	return g != nil && g.elections != nil && g.elections.Saving()
}

var errYielding = errors.New("partition: another election is in progress")

// YieldToElection keeps Raft's own timer from starting a rival election, for the time of a leader lease.
func (gr *Group) YieldToElection() {
	if g := gr.running.Load(); g != nil {
		g.yielded.Store(new(time.Now()))
	}
}

// beginPreVote records a pre-vote request for a term. It returns an error if the request must not be sent.
func (gr *Group) beginPreVote(term uint64) error {
	g := gr.running.Load()
	if g == nil {
		return nil
	}
	g.preVoteTerm.Store(term)
	if since := g.yielded.Load(); since != nil && time.Since(*since) < gr.o.Timing.Lease {
		return errYielding
	}
	return nil
}

// PreVoting reports whether Raft is a candidate that has only asked for pre-votes so far.
func (gr *Group) PreVoting() bool {
	g := gr.running.Load()
	return g != nil && g.raft.State() == raft.Candidate && !gr.SavingVote() && g.raft.CurrentTerm() < g.preVoteTerm.Load()
}
