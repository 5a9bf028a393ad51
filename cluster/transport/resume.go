package transport

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// This file keeps replication from waiting for Raft's timers after a fault (docs/design/transport.md).

// Resumer is an optional interface of a Group. After a failed request, Raft sends nothing to that follower until the
// leader appends an entry or CommitTimeout passes. A group with a long CommitTimeout must therefore append an entry.
type Resumer interface {
	// ResumeReplication is called when Raft may have stopped sending to a follower that lacks entries. It must not
	// block.
	ResumeReplication()
}

// fullRequest is MaxAppendEntries of all groups. In a pipeline, Raft does not continue after a request of this size.
const fullRequest = 256

func (e *Endpoint) resumeReplication() {
	if g, ok := e.group.(Resumer); ok {
		g.ResumeReplication()
	}
}

// awaitFollower waits for a link to a follower, for as long as this replica leads in the term and the follower is a
// member. Each failure would double Raft's backoff, up to 10 s, and the follower's return does not end that pause.
func (e *Endpoint) awaitFollower(t *target, term uint64) (*link, error) {
	if l := t.peer.connected(); l != nil {
		return l, nil
	}
	for {
		l, err := e.await(t.peer)
		switch {
		case errors.Is(err, ErrClosed):
			return nil, err
		case !e.group.Leads(term): // the follower would take the request for one from a live leader
			return nil, raft.ErrNotLeader
		case err == nil || !e.isMember(t):
			return l, err
		}
	}
}

// isMember reports whether the target is known to be in Raft's latest configuration.
func (e *Endpoint) isMember(t *target) bool {
	r, address := e.election.raft.Load(), Address(t.peer.node, t.route.target)
	return r != nil && slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.Address == address
	})
}

// farBehind reports whether a pipeline would end with errBehind. The argument last is the leader's last index.
func (f *follower) farBehind(last uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.match > 0 && last > f.match+fullRequest+behindEntries
}
