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

// Reserve decides which client batches a follower stores while its remaining disk space is reserved for commands.
type Reserve struct {
	*env
	group *Group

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

// rejects reports whether a follower whose disk is reserved for commands must reject these entries (safety rule
// 14). It rejects client batches, except for two kinds that would block every later command, including those that free
// space. One is an admitted backlog. The other is batches that the other replicas have failed to commit, because they
// were in flight when the disks became full. Their number is limited, because the leader accepts no more. The caller
// holds logStore.mu.
func (rs *Reserve) rejects(entries []segment.NewEntry) bool {
	i := slices.IndexFunc(entries, isClientBatch)
	if i < 0 {
		return false
	}
	index := entries[i].Index
	inFlight := unchangedFor(&rs.rejected, index) >= uncommittedFor && index > rs.leaderCommit.Load()
	return rs.o.DiskExhausted.Load() || !(inFlight || index <= rs.admitted.Load())
}

// lacksRejected reports whether this follower has rejected a batch since it woke, and has not stored it since.
func (rs *Reserve) lacksRejected() bool {
	r := rs.rejected.Load()
	return r != nil && r.index > rs.log.LastIndex()
}

// Lag returns the report for the leader. ok is false unless this replica is a running follower that lacks batches which
// it has rejected or admitted.
func (rs *Reserve) Lag() (lag Lag, ok bool) {
	r, last := rs.group.Raft(), rs.log.LastIndex()
	admitted := rs.admitted.Load() > last
	if r == nil || !(admitted || rs.lacksRejected()) {
		return Lag{}, false
	}
	_, leader := r.LeaderWithID()
	accepts := !rs.o.DiskReserved.Load() || (admitted && !rs.o.DiskExhausted.Load())
	return Lag{Leader: ReplicaOf(leader), Follower: rs.o.Self, Last: last, Accepts: accepts}, leader != ""
}

// Blocks records the leader's latest response, and reports whether the group commits nothing without this follower.
func (rs *Reserve) Blocks(b Backlog) bool {
	if b.Committed >= b.Last {
		rs.blocked.Store(nil)
		return false
	}
	return unchangedFor(&rs.blocked, b.Committed) >= blockedFor && slices.Contains(rs.group.Voters(), rs.o.Self)
}

// Admit lets this follower store a backlog in the disk reserve.
func (rs *Reserve) Admit(b Backlog) { rs.admitted.Store(b.Last) }
