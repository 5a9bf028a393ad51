package partition

import (
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

// uncommittedFor is how long a rejected batch must stay uncommitted before a follower stores it in its disk reserve.
const uncommittedFor = 2 * time.Second

var (
	errReserved = fmt.Errorf("partition: the remaining disk space is reserved for commands: %w", syscall.ENOSPC)
	// notExhausted is the default of Options.DiskExhausted. It is never set.
	notExhausted atomic.Bool
)

// rejection identifies the client batch that a follower has last rejected, and when it first did so.
type rejection struct {
	index uint64
	since time.Time
}

// LeaderCommitted implements transport.CommitObserver.
func (p *Partition) LeaderCommitted(index uint64) {
	if index > p.store.leaderCommit.Load() {
		p.store.leaderCommit.Store(index)
	}
}

// rejectsInReserve reports whether a follower whose disk is reserved for commands must reject these entries (safety rule
// 14). It rejects client batches, unless the other replicas have failed to commit them. Such batches were in flight
// when the disks became full, and would block every later command, including those that free space. Their number is
// limited, because the leader accepts no more. The caller holds p.store.mu.
func (p *Partition) rejectsInReserve(entries []segment.NewEntry) bool {
	i := slices.IndexFunc(entries, isClientBatch)
	if i < 0 {
		return false
	}
	index, last := entries[i].Index, &p.store.rejected
	if last.index != index {
		*last = rejection{index, time.Now()}
	}
	return index <= p.store.leaderCommit.Load() || time.Since(last.since) < uncommittedFor || p.o.DiskExhausted.Load()
}
