package controller

import (
	"math"
	"slices"

	"github.com/hashicorp/raft"
)

// sendEarly offers the entries that the leader is about to store to the followers, so that their syncs overlap with the
// leader's (safety rule 26). If the store fails, Raft steps down, so this term gets no other entries there.
func (c *Controller) sendEarly(logs []*raft.Log) {
	r := c.raft.Load()
	if r == nil || r.State() != raft.Leader {
		return
	}

	// A member uses a configuration as soon as it has it, so only commands may be ahead of the leader's disk.
	first := logs[0]
	previousTerm, _ := c.store.termAt(first.Index - 1)
	onlyCommands := !slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand })
	if previousTerm != first.Term || !onlyCommands {
		return
	}

	frames := make([][]byte, len(logs))
	for i := range logs {
		frames[i], _, _ = group{c}.EncodeEntries(nil, logs[i:i+1], math.MaxInt) // It never fails.
	}
	c.endpoint.SendEarly(first.Term, first.Index-1, r.CommitIndex(), frames)
}
