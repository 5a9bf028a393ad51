package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// This file has the part of Table that keeps idle replicas cheap. A resting replica has no Partition until it is
// needed. Periodic work walks only the sets of replicas that concern it.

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

// Set is a set of replicas. It has no lock.
type Set map[*Local]struct{}

func (s Set) Set(r *Local, member bool) {
	if member {
		s[r] = struct{}{}
	} else {
		delete(s, r)
	}
}

// Track puts a replica into the sets and counts that match its state. Call it after each change of that state.
func (rs *Table) Track(r *Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.trackLocked(r)
}

func (rs *Table) trackLocked(r *Local) {
	p, listed := r.Running.Load(), rs.byID[r.Self.ID] == r
	open := listed && p != nil
	awake := open && p.Sleep().Point() == nil
	sleeping := listed && !awake && (open || r.rest.Sleeps())
	deferred := listed && !rs.seenCurrent && !r.classified && !r.found && !r.internal && !r.unwanted
	rs.deferred.Set(r, deferred)
	rs.pending.Set(r, listed && !deferred && (r.unwanted || (p == nil && r.rest == RestNone)))
	rs.active.Set(r, awake || (open && (p.Err() != nil || p.Integrity().LacksFirstCheckpoint())))
	if !open {
		delete(rs.due, r)
	}
	if !listed {
		delete(rs.chosen, r)
	}
	rs.awake.Add(CountOf(awake) - CountOf(r.isAwake))
	rs.sleeping.Add(CountOf(sleeping) - CountOf(r.isSleeping))
	r.isAwake, r.isSleeping = awake, sleeping

	loadedUnwritten := open && !awake && p.Sleep().Unwritten()
	rs.loadedUnwritten.Add(CountOf(loadedUnwritten) - CountOf(r.isLoadedUnwritten))
	r.isLoadedUnwritten = loadedUnwritten

	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// Changed returns a channel that is closed by the next Track of a replica, and so when it is loaded or removed.
func (rs *Table) Changed(r *Local) <-chan struct{} {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

func CountOf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// take returns a replica's partition, or nil, and leaves the replica without one. The caller must close the partition.
func (rs *Table) take(r *Local) *partition.Partition {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	p := r.Running.Swap(nil)
	r.rest, r.point = RestNone, nil
	rs.trackLocked(r)
	return p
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
	return State{Rest: r.rest, Point: r.point, Found: r.found, Old: r.old, Failed: r.err != nil, Unwanted: r.unwanted}
}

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
	if !ok || !accepts(r.rest) || r.busy || r.unwanted || rs.closed {
		rs.mu.Unlock()
		return
	}
	run := rs.beginOpenLocked(r, t, p, open)
	rs.wg.Add(1)
	rs.mu.Unlock()
	defer rs.wg.Done()
	run()
}

// OpenJoining ends the rest of a replica that is being added to its group.
func (rs *Table) OpenJoining(r *Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r.rest == RestJoining && !r.unwanted && !rs.closed {
		r.rest = RestNone
		rs.tryOpenLocked(r, time.Now())
		rs.trackLocked(r)
	}
}

// catchUp reconciles the table with an image that the image loop has not reached yet. A new partition has a leader as
// soon as a broker has its metadata, so requests for it may arrive first.
func (rs *Table) catchUp() {
	if rs.Newest == nil {
		return
	}
	img := rs.Newest()
	rs.mu.RLock()
	behind := rs.seenCurrent && rs.seen.Version < img.Version && rs.seen.ClusterID == img.ClusterID
	rs.mu.RUnlock()
	if behind {
		rs.Reconcile(img, true)
	}
}

// lookUp returns a replica from one of the table's maps. If it is missing, the table first catches up.
func lookUp[K comparable](rs *Table, m map[K]*Local, key K) (*Local, bool) {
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

// SetDue sets whether retention and compaction visit a replica although it sleeps.
func (rs *Table) SetDue(r *Local, due bool) {
	rs.mu.RLock()
	_, was := rs.due[r]
	rs.mu.RUnlock()
	if was != due {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.due.Set(r, due && r.Running.Load() != nil)
	}
}

// Open lists the replicas that run Raft, and the sleeping replicas that need a repair.
func (rs *Table) Open() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return slices.AppendSeq(make([]*Local, 0, len(rs.active)), maps.Keys(rs.active))
}

// Maintained lists the replicas of Open, and the sleeping replicas for which retention or compaction is due.
func (rs *Table) Maintained() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	out := slices.AppendSeq(make([]*Local, 0, len(rs.active)+len(rs.due)), maps.Keys(rs.active))
	for r := range rs.due {
		if _, listed := rs.active[r]; !listed {
			out = append(out, r)
		}
	}
	return out
}

// MaintenanceDone is called after retention or compaction has visited a replica, which may no longer be due.
func (rs *Table) MaintenanceDone(r *Local, p *partition.Partition) {
	if p.Sleep().Point() != nil {
		rs.Sleep.Changed(r)
	}
}

// All lists every replica. Periodic work must not call it.
func (rs *Table) All() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return slices.AppendSeq(make([]*Local, 0, len(rs.byID)), maps.Values(rs.byID))
}

// Stored lists the sleeping replicas whose files have not been read. Queues come first, because they may have timers.
func (rs *Table) Stored() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	var queues, others []*Local
	for _, r := range rs.byID {
		if r.rest != RestStored {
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

func ByID(a, b *Local) int { return cmp.Compare(a.Self.ID, b.Self.ID) }

// UnwrittenPartition names a partition whose local replica is empty and has not been loaded.
type UnwrittenPartition struct {
	meta.PartitionKey
	Name string // of the topic
}

// UnwrittenQueues lists the partitions of queues for which this broker stands in, and which are unwritten.
func (rs *Table) UnwrittenQueues() (list []UnwrittenPartition) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, r := range rs.byID {
		if r.hasLedger && r.rest == RestUnwritten && !r.unwanted && r.Stands.Load() {
			list = append(list, UnwrittenPartition{r.Key, r.Topic})
		}
	}
	return list
}

// Sleeping returns the number of replicas that sleep.
func (rs *Table) Sleeping() int { return int(rs.sleeping.Load()) }

// LoadedUnwritten returns the number of replicas that are loaded although they have never been written.
func (rs *Table) LoadedUnwritten() int { return int(rs.loadedUnwritten.Load()) }

// Awake returns the number of replicas that run Raft.
func (rs *Table) Awake() int { return int(rs.awake.Load()) }

// Suspend makes an open replica look as if it were being opened, until resume is called. It is for tests.
func (rs *Table) Suspend(r *Local) (resume func()) {
	swap := func(p *partition.Partition) *partition.Partition {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		defer rs.trackLocked(r)
		r.busy = p == nil
		return r.Running.Swap(p)
	}
	p := swap(nil)
	return func() { swap(p) }
}
