package transport

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/stopwatch"
)

// This file keeps Raft's fixed timeouts from ending an election that only waits for slow disks
// (docs/design/liveness.md).

// errSaving rejects a pre-vote. Raft would answer it after its writes, and so admit a rival to the running election.
var errSaving = errors.New("transport: the replica is saving a term or a vote")

const (
	// maxExtension limits what slow writes add to the election timeout.
	maxExtension = 30 * time.Second
	// extensionLife is how long a slow write affects later elections.
	extensionLife = time.Minute
)

// electionTimer controls the election timeout of one Raft instance.
type electionTimer struct {
	raft   atomic.Pointer[raft.Raft]
	base   raft.ReloadableConfig // set before raft
	saving atomic.Int32          // running writes of terms and votes
	write  stopwatch.Watch       // times the latest of them

	mu      sync.Mutex // serializes the changes of Raft's configuration, and guards restore
	restore *time.Timer
}

// AdaptElections lets the endpoint extend the election timeout of its Raft instance, whose stable store must come from
// Stable. Call it once.
func (e *Endpoint) AdaptElections(r *raft.Raft) {
	e.election.base = r.ReloadableConfig()
	e.election.raft.Store(r)
}

// Saving reports whether the replica is writing a term or a vote. Other replicas wait for such a write, so one that
// hangs does not count.
func (e *Endpoint) Saving() bool {
	return e.election.saving.Load() > 0 && !e.election.write.Longer(e.m.o.AppendTimeout)
}

// save runs the write of a term or a vote. After a pre-vote, Raft starts its timer before the candidate's own two
// writes, so a slow write extends the timeout.
func (t *electionTimer) save(write func() error) error {
	t.write.Begin()
	t.saving.Add(1)
	defer t.saving.Add(-1)
	began := time.Now()
	err := write()
	if r, took := t.raft.Load(), time.Since(began); r != nil && took > t.base.ElectionTimeout/8 {
		t.extend(r, min(3*took, maxExtension))
	}
	return err
}

// extend raises the election timeout to at least its base plus extension. It restarts the timer of a candidate.
//
// Raft has no call for that. It restarts the timer if a new configuration both changes the election timeout and lowers
// the heartbeat timeout, for which a nanosecond is enough.
func (t *electionTimer) extend(r *raft.Raft, extension time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.base
	next.ElectionTimeout = max(t.base.ElectionTimeout+extension, r.ReloadableConfig().ElectionTimeout+1)
	if r.State() == raft.Candidate {
		raised := next
		raised.HeartbeatTimeout++
		_ = r.ReloadConfig(raised) // these configurations are valid, because the base is
	}
	_ = r.ReloadConfig(next)
	if t.restore != nil {
		t.restore.Stop()
	}
	t.restore = time.AfterFunc(extensionLife, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		_ = r.ReloadConfig(t.base)
	})
}

// campaigns reports whether this replica is known to be a candidate in the given term.
func (e *Endpoint) campaigns(term uint64) bool {
	r := e.election.raft.Load()
	return r != nil && r.State() == raft.Candidate && r.CurrentTerm() == term
}

// awaitVote keeps restarting the timer of a candidate in the given term while a voter may still answer. The caller
// calls done when its request has ended.
func (e *Endpoint) awaitVote(voter *peer, term uint64) (done func()) {
	r := e.election.raft.Load()
	if r == nil {
		return func() {}
	}
	interval, ended := e.election.base.ElectionTimeout/2, make(chan struct{})
	slow := time.AfterFunc(interval, func() {
		for e.campaigns(term) {
			if voter.connected() != nil && e.m.o.Replicates(voter.node) {
				e.election.extend(r, 0)
			}
			select {
			case <-ended:
				return
			case <-time.After(interval):
			}
		}
	})
	return func() {
		slow.Stop()
		close(ended)
	}
}

// admitHeartbeats passes Raft an empty request before the first entries of a term. Once Raft has accepted it,
// heartbeats no longer wait for the disk (see tryFastHeartbeat). A new leader would otherwise lose its lease while the
// follower syncs these entries.
func (e *Endpoint) admitHeartbeats(it *inbound, first *raft.AppendEntriesRequest) {
	term := first.Term
	if len(first.Entries) == 0 || term <= e.term.Load() || e.election.raft.Load() == nil {
		return
	}
	a := &pendingAnswer{it: it, after: func(r raft.RPCResponse) {
		if resp, ok := r.Response.(*raft.AppendEntriesResponse); ok && resp.Success {
			e.term.Store(term)
		}
	}}
	e.submit(a, &raft.AppendEntriesRequest{RPCHeader: first.RPCHeader, Term: term})
}
