package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// This file has the part of replicaTable that keeps idle replicas cheap. A resting replica has no Partition until it is
// needed. Periodic work walks only the sets of replicas that concern it.

// restKind says why a replica is not open, although nothing is wrong with it.
type restKind uint8

const (
	restNone      restKind = iota
	restUnwritten          // it has no directory, and sleeps after its initial configuration
	restStored             // it slept when the broker stopped, and its files have not been read since
	restJoining            // it is being added to a group that sleeps, and has no directory
	restRestoring          // it waits for its log from a backup; see Node.RestoreReplica
)

// sleeps reports whether the replica is a sleeping member of its group.
func (k restKind) sleeps() bool { return k == restUnwritten || k == restStored }

// sleepRules is what the table needs from the sleeper.
type sleepRules interface {
	setLeftBehind(r *replica, behind bool)
	kindOf(r *replica, t *meta.Topic, p *meta.Partition) (restKind, *partition.SleepPoint)
	beforeUse(r *replica, p *partition.Partition)
	changed(r *replica)
	changedAll()
}

// neverSleep opens every replica at once.
type neverSleep struct{}

func (neverSleep) kindOf(*replica, *meta.Topic, *meta.Partition) (restKind, *partition.SleepPoint) {
	return restNone, nil
}
func (neverSleep) beforeUse(*replica, *partition.Partition) {}
func (neverSleep) setLeftBehind(*replica, bool)             {}
func (neverSleep) changed(*replica)                         {}
func (neverSleep) changedAll()                              {}

type replicaSet map[*replica]struct{}

func (s replicaSet) set(r *replica, member bool) {
	if member {
		s[r] = struct{}{}
	} else {
		delete(s, r)
	}
}

// track puts a replica into the sets and counts that match its state. Call it after each change of that state.
func (rs *replicaTable) track(r *replica) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.trackLocked(r)
}

func (rs *replicaTable) trackLocked(r *replica) {
	p, listed := r.Running.Load(), rs.byID[r.Self.ID] == r
	open := listed && p != nil
	awake := open && p.Sleep().Point() == nil
	sleeping := listed && !awake && (open || r.rest.sleeps())
	deferred := listed && !rs.seenCurrent && !r.classified && !r.found && !r.internal && !r.unwanted
	rs.deferred.set(r, deferred)
	rs.pending.set(r, listed && !deferred && (r.unwanted || (p == nil && r.rest == restNone)))
	rs.active.set(r, awake || (open && (p.Err() != nil || p.Integrity().LacksFirstCheckpoint())))
	if !open {
		delete(rs.due, r)
	}
	if !listed {
		delete(rs.chosen, r)
	}
	rs.awake.Add(countOf(awake) - countOf(r.isAwake))
	rs.sleeping.Add(countOf(sleeping) - countOf(r.isSleeping))
	r.isAwake, r.isSleeping = awake, sleeping
}

func countOf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// take returns a replica's partition, or nil, and leaves the replica without one. The caller must close the partition.
func (rs *replicaTable) take(r *replica) *partition.Partition {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	p := r.Running.Swap(nil)
	r.rest, r.point = restNone, nil
	rs.trackLocked(r)
	return p
}

// replicaState is a consistent copy of some fields of a replica.
type replicaState struct {
	rest                    restKind
	point                   *partition.SleepPoint
	found, failed, unwanted bool
}

func (rs *replicaTable) stateOf(r *replica) replicaState {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return replicaState{rest: r.rest, point: r.point, found: r.found, failed: r.err != nil, unwanted: r.unwanted}
}

// load returns a replica's partition, or nil. If the replica sleeps and is not open, load opens it without waking it.
func (rs *replicaTable) load(r *replica) *partition.Partition {
	if p := r.Partition(); p != nil {
		return p
	}
	if !rs.stateOf(r).rest.sleeps() {
		return r.Partition()
	}
	r.settling.Lock()
	defer r.settling.Unlock()
	rs.loadSettling(r)
	return r.Partition()
}

// loadSettling is load for a caller that holds r.settling.
func (rs *replicaTable) loadSettling(r *replica) { rs.openResting(r, restKind.sleeps) }

// loadJoining opens a replica that waits to be added to a sleeping group, and returns when it is open.
func (rs *replicaTable) loadJoining(r *replica) {
	if rs.stateOf(r).rest == restJoining {
		r.settling.Lock()
		defer r.settling.Unlock()
		rs.openResting(r, func(k restKind) bool { return k == restJoining })
	}
}

// openResting opens a replica if it rests for one of the accepted reasons. r.settling must be held.
func (rs *replicaTable) openResting(r *replica, accepts func(restKind) bool) {
	rs.mu.Lock()
	t, p, ok := rs.seen.Lookup(r.key.Topic, r.key.Partition)
	if !ok || !accepts(r.rest) || r.busy || r.unwanted || rs.closed {
		rs.mu.Unlock()
		return
	}
	open := rs.beginOpenLocked(r, t, p)
	rs.wg.Add(1)
	rs.mu.Unlock()
	defer rs.wg.Done()
	open()
}

// openJoining ends the rest of a replica that is being added to its group.
func (rs *replicaTable) openJoining(r *replica) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.rest == restJoining && !r.unwanted && !rs.closed {
		r.rest = restNone
		rs.tryOpenLocked(r, time.Now())
		rs.trackLocked(r)
	}
}

// catchUp reconciles the table with an image that the image loop has not reached yet. A new partition has a leader as
// soon as a broker has its metadata, so requests for it may arrive first.
func (rs *replicaTable) catchUp() {
	if rs.newest == nil {
		return
	}
	img := rs.newest()
	rs.mu.RLock()
	behind := rs.seenCurrent && rs.seen.Version < img.Version && rs.seen.ClusterID == img.ClusterID
	rs.mu.RUnlock()
	if behind {
		rs.reconcile(img, true)
	}
}

// lookUp returns a replica from one of the table's maps. If it is missing, the table first catches up.
func lookUp[K comparable](rs *replicaTable, m map[K]*replica, key K) (*replica, bool) {
	rs.mu.RLock()
	r, ok := m[key]
	rs.mu.RUnlock()
	if ok {
		return r, true
	}
	rs.catchUp()
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	r, ok = m[key]
	return r, ok
}

// setDue sets whether retention and compaction visit a replica although it sleeps.
func (rs *replicaTable) setDue(r *replica, due bool) {
	rs.mu.RLock()
	_, was := rs.due[r]
	rs.mu.RUnlock()
	if was != due {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.due.set(r, due && r.Running.Load() != nil)
	}
}

// open lists the replicas that run Raft, and the sleeping replicas that need a repair.
func (rs *replicaTable) open() []*replica {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return slices.AppendSeq(make([]*replica, 0, len(rs.active)), maps.Keys(rs.active))
}

// maintained lists the replicas of open, and the sleeping replicas for which retention or compaction is due.
func (rs *replicaTable) maintained() []*replica {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	out := slices.AppendSeq(make([]*replica, 0, len(rs.active)+len(rs.due)), maps.Keys(rs.active))
	for r := range rs.due {
		if _, listed := rs.active[r]; !listed {
			out = append(out, r)
		}
	}
	return out
}

// maintenanceDone is called after retention or compaction has visited a replica, which may no longer be due.
func (rs *replicaTable) maintenanceDone(r *replica, p *partition.Partition) {
	if p.Sleep().Point() != nil {
		rs.sleep.changed(r)
	}
}

// all lists every replica. Periodic work must not call it.
func (rs *replicaTable) all() []*replica {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return slices.AppendSeq(make([]*replica, 0, len(rs.byID)), maps.Values(rs.byID))
}

// stored lists the sleeping replicas whose files have not been read. Queues come first, because they may have timers.
func (rs *replicaTable) stored() []*replica {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	var queues, others []*replica
	for _, r := range rs.byID {
		if r.rest != restStored {
			continue
		}
		if r.hasLedger {
			queues = append(queues, r)
		} else {
			others = append(others, r)
		}
	}
	return append(queues, others...)
}

func byReplicaID(a, b *replica) int { return cmp.Compare(a.Self.ID, b.Self.ID) }
