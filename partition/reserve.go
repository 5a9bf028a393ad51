package partition

import (
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

const (
	// uncommittedFor is how long a rejected batch must stay uncommitted before a follower stores it in its disk reserve.
	uncommittedFor = 2 * time.Second
	// blockedFor is how long a leader must commit none of its pending entries before its group counts as blocked.
	blockedFor = 900 * time.Millisecond
)

var (
	errReserved = fmt.Errorf("partition: the remaining disk space is reserved for commands: %w", syscall.ENOSPC)
	// notExhausted is the default of Options.DiskExhausted. It is never set.
	notExhausted atomic.Bool
)

// reserveState is the state of a follower that rejects client batches for lack of disk space.
type reserveState struct {
	leaderCommit atomic.Uint64              // the highest commit index that a leader has sent
	admitted     atomic.Uint64              // the end of the last backlog that may use the reserve
	rejected     atomic.Pointer[indexSince] // the client batch that was last rejected
	blocked      atomic.Pointer[indexSince] // the leader's commit index, while it has uncommitted entries
}

// indexSince is an index, and the time at which it was first seen.
type indexSince struct {
	index uint64
	since time.Time
}

// unchangedFor records an index in last, and returns for how long it has been the same.
func unchangedFor(last *atomic.Pointer[indexSince], index uint64) time.Duration {
	if l := last.Load(); l != nil && l.index == index {
		return time.Since(l.since)
	}
	last.Store(&indexSince{index, time.Now()})
	return 0
}

// Lag is the report of a follower that has rejected client batches. Brokers exchange it as JSON.
type Lag struct {
	Leader   Replica `json:"leader"`
	Follower Replica `json:"follower"`
	Last     uint64  `json:"last"`    // the follower's last index
	Accepts  bool    `json:"accepts"` // the follower would store the batches now
}

// Backlog is a leader's response to a Lag.
type Backlog struct {
	Committed uint64 `json:"committed"`
	Last      uint64 `json:"last"`  // the leader's last index
	Bytes     int64  `json:"bytes"` // of the entries that the follower lacks
}

// LeaderCommitted implements transport.CommitObserver.
func (p *Partition) LeaderCommitted(index uint64) {
	if index > p.store.reserve.leaderCommit.Load() {
		p.store.reserve.leaderCommit.Store(index)
	}
}

// rejectsInReserve reports whether a follower whose disk is reserved for commands must reject these entries (safety rule
// 14). It rejects client batches, except for two kinds that would block every later command, including those that free
// space. One is an admitted backlog. The other is batches that the other replicas have failed to commit, because they
// were in flight when the disks became full. Their number is limited, because the leader accepts no more. The caller
// holds p.store.mu.
func (p *Partition) rejectsInReserve(entries []segment.NewEntry) bool {
	i := slices.IndexFunc(entries, isClientBatch)
	if i < 0 {
		return false
	}
	index, r := entries[i].Index, &p.store.reserve
	inFlight := unchangedFor(&r.rejected, index) >= uncommittedFor && index > r.leaderCommit.Load()
	return p.o.DiskExhausted.Load() || !(inFlight || index <= r.admitted.Load())
}

// lacksRejected reports whether this follower has rejected a batch since it woke, and has not stored it since.
func (p *Partition) lacksRejected() bool {
	r := p.store.reserve.rejected.Load()
	return r != nil && r.index > p.log.LastIndex()
}

// Lag returns the report for the leader. ok is false unless this replica is a running follower that lacks batches which
// it has rejected or admitted.
func (p *Partition) Lag() (lag Lag, ok bool) {
	r, last := p.Raft(), p.log.LastIndex()
	admitted := p.store.reserve.admitted.Load() > last
	if r == nil || !(admitted || p.lacksRejected()) {
		return Lag{}, false
	}
	_, leader := r.LeaderWithID()
	accepts := !p.o.DiskReserved.Load() || (admitted && !p.o.DiskExhausted.Load())
	return Lag{Leader: ReplicaOf(leader), Follower: p.o.Self, Last: last, Accepts: accepts}, leader != ""
}

// Blocks records the leader's latest response, and reports whether the group commits nothing without this follower.
func (p *Partition) Blocks(b Backlog) bool {
	if b.Committed >= b.Last {
		p.store.reserve.blocked.Store(nil)
		return false
	}
	return unchangedFor(&p.store.reserve.blocked, b.Committed) >= blockedFor && slices.Contains(p.Voters(), p.o.Self)
}

// Admit lets this follower store a backlog in the disk reserve.
func (p *Partition) Admit(b Backlog) { p.store.reserve.admitted.Store(b.Last) }
