package replica

import (
	"time"

	"github.com/balsa-broker/balsa/partition"
)

// This file has the part of Table that keeps idle replicas cheap. A resting replica has no Partition until it is
// needed.

// RestKind says why a replica is not open, although nothing is wrong with it.
type RestKind uint8

const (
	RestNone      RestKind = iota
	RestUnwritten          // it has no directory, and sleeps after its initial configuration
	RestStored             // it slept when the broker stopped, and its files have not been read since
	RestJoining            // it is being added to a group that sleeps, and has no directory
	RestRestoring          // it waits for its log from a backup; see Node.RestoreReplica
)

// Sleeps reports whether the replica is a sleeping member of its group.
func (k RestKind) Sleeps() bool { return k == RestUnwritten || k == RestStored }

// Load returns a replica's partition, or nil. If the replica sleeps and is not open, Load opens it without waking it.
func (rs *Table) Load(r *Local) *partition.Partition {
	if p := r.Partition(); p != nil {
		return p
	}
	if !rs.StateOf(r).Rest.Sleeps() {
		return r.Partition()
	}
	r.settling.Lock()
	defer r.settling.Unlock()
	rs.openResting(r, RestKind.Sleeps, rs.host.OpenPartition)
	return r.Partition()
}

// Settle calls f while nothing else settles, loads or removes a replica. If f returns true, Settle then loads the
// replica.
func (rs *Table) Settle(r *Local, f func(*Local) (load bool)) {
	r.settling.Lock()
	defer r.settling.Unlock()
	if f(r) {
		rs.openResting(r, RestKind.Sleeps, rs.host.OpenPartition)
	}
}

// LoadJoining opens a replica that waits to be added to a sleeping group, and returns when it is open. It does nothing
// with any other replica.
func (rs *Table) LoadJoining(r *Local, open OpenFunc) {
	if rs.StateOf(r).Rest == RestJoining {
		r.settling.Lock()
		defer r.settling.Unlock()
		rs.openResting(r, func(k RestKind) bool { return k == RestJoining }, open)
	}
}

// openResting opens a replica if it rests for one of the accepted reasons. r.settling must be held.
func (rs *Table) openResting(r *Local, accepts func(RestKind) bool, open OpenFunc) {
	rs.mu.Lock()
	t, p, ok := rs.seen.Lookup(r.Key.Topic, r.Key.Partition)
	if !ok || rs.closed || !accepts(r.life.rest) || !rs.applyLocked(r, startLoad{current: rs.seenCurrent}) {
		rs.mu.Unlock()
		return
	}
	run := rs.opener(r, t, p, open)
	rs.wg.Add(1)
	rs.mu.Unlock()
	defer rs.wg.Done()
	run()
}

// OpenJoining ends the rest of a replica that is being added to its group.
func (rs *Table) OpenJoining(r *Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if !rs.closed && rs.applyLocked(r, join{}) {
		rs.tryOpenLocked(r, time.Now())
	}
}
