package replica

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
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

// SleepRules is what the table needs from the sleeper.
type SleepRules interface {
	SetLeftBehind(r *Local, behind bool)
	// KindOf and Changed may be called with the table's lock held.
	KindOf(img *meta.Image, r *Local, t *meta.Topic, found bool) (RestKind, *partition.SleepPoint)
	BeforeUse(r *Local, p *partition.Partition)
	Changed(r *Local)
	ChangedAll()
}

// neverSleep opens every replica at once.
type neverSleep struct{}

func (neverSleep) KindOf(*meta.Image, *Local, *meta.Topic, bool) (RestKind, *partition.SleepPoint) {
	return RestNone, nil
}
func (neverSleep) BeforeUse(*Local, *partition.Partition) {}
func (neverSleep) SetLeftBehind(*Local, bool)             {}
func (neverSleep) Changed(*Local)                         {}
func (neverSleep) ChangedAll()                            {}

// Load returns a replica's partition, or nil. If the replica sleeps and is not open, Load opens it without waking it.
func (rs *Table) Load(r *Local) *partition.Partition {
	if p := r.Partition(); p != nil {
		return p
	}
	if !rs.StateOf(r).Rest.Sleeps() {
		return r.Partition()
	}
	r.Settling.Lock()
	defer r.Settling.Unlock()
	rs.LoadSettling(r)
	return r.Partition()
}

// LoadSettling is Load for a caller that holds r.Settling.
func (rs *Table) LoadSettling(r *Local) { rs.openResting(r, RestKind.Sleeps, rs.host.OpenPartition) }

// LoadJoining opens a replica that waits to be added to a sleeping group, and returns when it is open. It does nothing
// with any other replica.
func (rs *Table) LoadJoining(r *Local, open OpenFunc) {
	if rs.StateOf(r).Rest == RestJoining {
		r.Settling.Lock()
		defer r.Settling.Unlock()
		rs.openResting(r, func(k RestKind) bool { return k == RestJoining }, open)
	}
}

// openResting opens a replica if it rests for one of the accepted reasons. r.Settling must be held.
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
