package replica

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/partition"
)

// This file changes the state of a replica, and derives the table's sets and counts from that state.

// Set is a set of replicas. It has no lock.
type Set map[*Local]struct{}

// Set adds or removes a replica.
func (s Set) Set(r *Local, member bool) {
	if member {
		s[r] = struct{}{}
	} else {
		delete(s, r)
	}
}

// counted says which of the table's counts include a replica.
type counted struct{ awake, sleeping, loadedUnwritten bool }

// applyLocked changes the state of a replica, and reports whether lifecycle.next has accepted the event.
func (rs *Table) applyLocked(r *Local, e event) bool {
	next, ok := r.life.next(e)
	if !ok {
		return false
	}

	if next.cause == damaged && r.life.cause != damaged {
		rs.FoundDamaged.Add(1)
	}
	r.life = next
	rs.trackLocked(r)
	return true
}

// endLocked applies the event that ends a replica's running operation.
func (rs *Table) endLocked(r *Local, e event) {
	if !rs.applyLocked(r, e) && invariants.Enabled {
		panic(fmt.Sprintf("replica %v: %T in the phase %v", r.Self, e, r.life.phase))
	}
}

// Track updates the sets and counts after a replica's partition has fallen asleep, woken or failed.
func (rs *Table) Track(r *Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.trackLocked(r)
}

func (rs *Table) trackLocked(r *Local) {
	l, p := &r.life, r.Running.Load()
	if invariants.Enabled && l.violation(p != nil) != "" {
		panic(fmt.Sprintf("replica %v, %v: it does not hold that %s", r.Self, l.phase, l.violation(p != nil)))
	}

	// Describe the replica.
	inTable := rs.byID[r.Self.ID] == r
	loaded := inTable && p != nil
	awake := loaded && p.Sleep().Point() == nil
	deferred := inTable && !rs.seenCurrent && !l.classified && !l.found && !r.internal && !l.unwanted
	needsWork := l.unwanted || (p == nil && l.rest == RestNone)

	// Put it into the sets.
	rs.deferred.Set(r, deferred)
	rs.pending.Set(r, inTable && !deferred && needsWork)
	rs.active.Set(r, awake || (loaded && (p.Err() != nil || p.Integrity().LacksFirstCheckpoint())))
	if !loaded {
		delete(rs.due, r)
	}
	if !inTable {
		delete(rs.chosen, r)
	}

	// Correct the counts.
	now := counted{
		awake:           awake,
		sleeping:        inTable && !awake && (loaded || l.rest.Sleeps()),
		loadedUnwritten: loaded && !awake && p.Sleep().Unwritten(),
	}
	number := boolean.Number[int64]
	rs.awake.Add(number(now.awake) - number(r.counted.awake))
	rs.sleeping.Add(number(now.sleeping) - number(r.counted.sleeping))
	rs.loadedUnwritten.Add(number(now.loadedUnwritten) - number(r.counted.loadedUnwritten))
	r.counted = now

	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// Changed returns a channel that is closed by the next change of a replica, and so when it is loaded or removed.
func (rs *Table) Changed(r *Local) <-chan struct{} {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

// take returns a replica's partition, or nil, and leaves the replica without one. The caller must close the partition.
func (rs *Table) take(r *Local) *partition.Partition {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	p := r.Running.Swap(nil)
	rs.applyLocked(r, unloaded{})
	return p
}

// takeForGood is take for a replica that is never opened again. It first waits for a running call of Settle.
func (rs *Table) takeForGood(r *Local) *partition.Partition {
	r.settling.Lock()
	defer r.settling.Unlock()
	rs.mu.Lock()
	rs.discardNotesLocked(r)
	rs.mu.Unlock()
	return rs.take(r)
}

// State is a consistent copy of some fields of a replica.
type State struct {
	Rest                         RestKind
	Point                        *partition.SleepPoint
	Found, Old, Failed, Unwanted bool
}

// StateOf returns the present state of a replica.
func (rs *Table) StateOf(r *Local) State {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	l := &r.life
	return State{
		Rest: l.rest, Point: l.point, Found: l.found, Old: l.old, Failed: l.cause != noFailure, Unwanted: l.unwanted,
	}
}

// Suspend makes an open replica look as if it were being opened, until resume is called. It is for tests.
func (rs *Table) Suspend(r *Local) (resume func()) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	p := r.Running.Swap(nil)
	r.life.phase = opening
	rs.trackLocked(r)

	return func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		r.Running.Store(p)
		rs.endLocked(r, endOpen{})
	}
}
