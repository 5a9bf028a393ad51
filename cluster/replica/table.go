// Package replica holds the table of a broker's replicas, and the reports in which brokers describe them to each other.
package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Table holds the local replicas. It creates, opens, closes and deletes them concurrently, as the metadata
// requires. A replica that fails is reported and does not block the others.
type Table struct {
	host    Host
	Sleep   SleepRules         // set before the first call of Reconcile
	Newest  func() *meta.Image // for catchUp; may be nil
	dirs    *directories
	configs *topicConfigs
	self    int32
	inc     uint64
	log     *slog.Logger

	mu          sync.RWMutex // guards the maps and closed, and the state of each replica
	byID        map[uint64]*Local
	byKey       map[meta.PartitionKey]*Local
	closed      bool
	seen        *meta.Image // the newest image that Reconcile has handled; nil before the first call
	seenCurrent bool        // whether that image was received since the start

	// These sets are kept by trackLocked, so that periodic work need not walk the sleeping replicas.
	pending Set // not open and not resting, or to be removed
	// deferred has the replicas that have no directory, and wait for current metadata. A start may have 100,000 of them,
	// so they are kept out of pending, which is walked often.
	deferred Set
	active   Set // see Table.Open
	due      Set // see Table.Maintained
	chosen   Set // chosen as the source of a recovery

	awake, sleeping, loadedUnwritten atomic.Int64 // numbers of replicas; they change with mu held

	slots chan struct{}
	wg    sync.WaitGroup

	Moved        *Queue        // receives the running replicas whose groups may have to change their members
	Again        chan struct{} // requests another call of Reconcile
	Reconciled   atomic.Bool   // Reconcile has been called
	FoundDamaged atomic.Uint64 // replicas found damaged since the broker started
	// Current is true once the topic settings come from current metadata. Until then, no data may be deleted.
	Current atomic.Bool
}

// OpenFunc opens or creates a replica, like Host.OpenPartition.
type OpenFunc func(
	r *Local, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic,
) (*partition.Partition, error)

// Host connects replicas to the rest of the broker.
type Host interface {
	Remains
	OpenPartition(
		r *Local, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic,
	) (*partition.Partition, error)
	RecoverPartition(r *Local, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic) error
	TopicConfig(t *meta.Topic) config.Topic
	ReplicaOpened(r *Local)
}

const (
	ParallelOpens  = 128
	RetryPause     = 5 * time.Second
	ReconcilePause = 20 * time.Millisecond
	maxReopenPause = 30 * time.Second
)

// NewTable reads the directory of the replicas. The argument inc is the incarnation of the broker's disk.
func NewTable(host Host, fsys vfs.FS, dir string, self int32, inc uint64, logger *slog.Logger) (*Table, error) {
	dirs, err := openDirectories(fsys, dir, host, logger)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	return &Table{
		host: host, dirs: dirs, configs: newTopicConfigs(host.TopicConfig), self: self, inc: inc, log: logger,
		byID: map[uint64]*Local{}, byKey: map[meta.PartitionKey]*Local{},
		pending: Set{}, deferred: Set{}, active: Set{}, due: Set{}, chosen: Set{},
		slots: make(chan struct{}, ParallelOpens), Sleep: neverSleep{}, Moved: NewQueue(), Again: make(chan struct{}, 1),
	}, nil
}

// ReconcileSoon requests a call of Reconcile. It does not block.
func (rs *Table) ReconcileSoon() { work.Signal(rs.Again) }

// Get returns the replica with an ID.
func (rs *Table) Get(id uint64) (*Local, bool) { return lookUp(rs, rs.byID, id) }

// Find returns the newest replica of a partition.
func (rs *Table) Find(k meta.PartitionKey) (*Local, bool) { return lookUp(rs, rs.byKey, k) }

// Led returns the local replica of a partition if it is the leader.
func (rs *Table) Led(k meta.PartitionKey) (r *Local, p *partition.Partition, ok bool) {
	if r, ok = rs.Find(k); ok {
		rs.Load(r)
		p, ok = r.Led()
	}
	return r, p, ok
}

// ByReplica returns the open partition of a replica ID, or nil.
func (rs *Table) ByReplica(id uint64) *partition.Partition {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	if r := rs.byID[id]; r != nil && !r.busy {
		return r.Partition()
	}
	return nil
}

// ConfigsChanged resolves the configuration of each topic again whose settings differ between the two images. If the
// argument all is true, it does so for every topic.
func (rs *Table) ConfigsChanged(old, next *meta.Image, all bool) {
	// Retention may now be due at other times, and an unused queue may expire.
	if all {
		rs.configs.followAll(next)
		rs.Sleep.ChangedAll()
		return
	}

	changed := rs.configs.follow(old, next)
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, t := range changed {
		for i := range t.Partitions {
			if r := rs.byKey[meta.PartitionKey{Topic: t.ID, Partition: int32(i)}]; r != nil {
				rs.Sleep.Changed(r)
			}
		}
	}
}

// Reconcile starts opening and deleting replicas as img requires, and returns without waiting. The work runs in the
// background, and requests another call of Reconcile when it ends. A call costs as much as the metadata has changed,
// plus the replicas that are not open yet.
//
// The argument current is false if img may predate this broker's start. Such an image may list a replica that has since
// moved away, and whose log and votes are deleted. If that replica were recreated, it could vote twice in a term
// (safety rule 1). With a stale image, Reconcile therefore opens only replicas that exist on disk.
func (rs *Table) Reconcile(img *meta.Image, current bool) {
	if img.Version == 0 || img.ClusterID == "" {
		return // no cluster exists yet
	}
	now := time.Now()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		return
	}
	old := rs.seen
	if old != nil && old.Version > img.Version {
		img = old // see catchUp
	}
	rs.seen, rs.seenCurrent = img, current
	for _, change := range img.TopicChanges(old) {
		rs.followTopicLocked(change, now)
	}
	if old != nil && drainsDiffer(old, img) {
		for _, r := range rs.byID {
			if _, p, ok := img.Lookup(r.Key.Topic, r.Key.Partition); ok {
				r.Order.Store(new(preference(img, p)))
			}
		}
	}
	if current {
		for r := range rs.deferred {
			rs.tryOpenLocked(r, now)
			rs.trackLocked(r)
		}
	}
	for r := range rs.pending {
		if r.unwanted {
			rs.removeLocked(r)
		} else {
			rs.tryOpenLocked(r, now)
		}
	}

	// Replica IDs are assigned in order and never reused. If the image does not list an ID below NextReplicaID, that
	// replica was deleted. A higher ID comes from metadata that this broker has not received yet.
	for id, dir := range rs.dirs.claimBelow(img.NextReplicaID) {
		rs.startLocked(func() { rs.dirs.discard(id, dir) })
	}
}

// drainsDiffer reports whether a broker is drained in only one of two images.
func drainsDiffer(a, b *meta.Image) bool {
	for _, img := range [2]*meta.Image{a, b} {
		for id := range img.Brokers {
			if a.Draining(id) != b.Draining(id) {
				return true
			}
		}
	}
	return false
}

// own returns the replicas of a partition, which may be nil, that are on this broker and on this disk.
func (rs *Table) own(p *meta.Partition) (own []meta.Replica) {
	if p == nil {
		return nil
	}
	for _, set := range [2][]meta.Replica{p.Replicas, p.Removing} {
		for _, mr := range set {
			if mr.Node == rs.self && mr.Incarnation == rs.inc {
				own = append(own, mr)
			}
		}
	}
	return own
}

// followTopicLocked adds the new replicas of a topic to the table, and marks those that it no longer has.
func (rs *Table) followTopicLocked(change meta.TopicChange, now time.Time) {
	if change.New == nil {
		rs.configs.forget(change.ID())
	}
	if change.Old.InMemory() || change.New.InMemory() {
		return // package cluster keeps temporary queues in a table of their own
	}
	for was, p := range change.Partitions() {
		wanted := rs.own(p)
		for _, mr := range wanted {
			rs.wantLocked(change.New, p, mr, now)
		}
		for _, mr := range rs.own(was) {
			if r := rs.byID[mr.ID]; r != nil && !slices.Contains(wanted, mr) {
				r.unwanted = true
				rs.trackLocked(r)
			}
		}
	}
}

func (rs *Table) wantLocked(t *meta.Topic, p *meta.Partition, mr meta.Replica, now time.Time) {
	r := rs.byID[mr.ID]
	if r == nil {
		r = &Local{
			Replica: failover.Replica{Self: InRaft(mr)},
			Key:     meta.PartitionKey{Topic: t.ID, Partition: p.ID}, Topic: t.Name,
			Dir: rs.dirs.path(DirName(t.Name, p.ID, mr.ID)), hasLedger: t.HasLedger(), internal: t.Internal,
		}
		r.found = rs.dirs.claim(mr.ID) // the directory is now deleted only after the replica has been closed
		rs.byID[mr.ID] = r
		rs.byKey[r.Key] = r
	}
	r.unwanted = false
	r.Order.Store(new(preference(rs.seen, p)))
	rs.chosen.Set(r, p.Recovery != nil && p.Recovery.Replica == mr.ID)
	rs.tryOpenLocked(r, now)
	rs.trackLocked(r)
	rs.Sleep.Changed(r)
	if r.isAwake {
		rs.Moved.Add(r)
	}
}

// tryOpenLocked starts opening a replica, or lets it rest, unless it is open or must wait.
func (rs *Table) tryOpenLocked(r *Local, now time.Time) {
	current := rs.seenCurrent
	if r.busy || r.damaged || r.unclean != nil || r.Running.Load() != nil || now.Before(r.retryAt) || !r.found && !current {
		return
	}
	t, p, ok := rs.seen.Lookup(r.Key.Topic, r.Key.Partition)
	if !ok || r.rest != RestNone {
		return
	}
	if c := p.Recovery; c != nil && c.Replica == r.Self.ID && c.Term != r.refused {
		return // Recoverer must first make this replica the only voter
	}
	if !r.classified {
		r.classified = true
		r.rest, r.point = rs.Sleep.KindOf(rs.seen, r, t, r.found)
	}
	if r.rest != RestNone {
		rs.trackLocked(r)
		rs.Sleep.Changed(r)
		return
	}
	rs.startLocked(rs.beginOpenLocked(r, t, p, rs.host.OpenPartition))
}

// beginOpenLocked marks a replica as busy, and returns the function that opens it.
func (rs *Table) beginOpenLocked(r *Local, t *meta.Topic, p *meta.Partition, open OpenFunc) func() {
	r.busy, r.old = true, !rs.seenCurrent
	var bootstrap []partition.Replica
	if p.InitialReplica(r.Self.ID) {
		bootstrap = InitialVoters(p)
	}
	cfg := rs.configs.of(t)
	return func() {
		rs.openOne(r, func() (*partition.Partition, error) {
			return open(r, t, bootstrap, cfg)
		})
	}
}

// startLocked runs f in the background, as soon as there is a slot.
func (rs *Table) startLocked(f func()) {
	rs.wg.Go(func() {
		rs.slots <- struct{}{}
		defer func() { <-rs.slots }()
		f()
	})
}

func (rs *Table) openOne(r *Local, open func() (*partition.Partition, error)) {
	err := func() error {
		rs.mu.Lock()
		if rs.closed {
			rs.mu.Unlock()
			return partition.ErrClosed
		}
		r.Opened = time.Now()
		rs.mu.Unlock()
		p, err := open()
		if err != nil {
			return err
		}
		if p.Sleep().Point() != nil {
			rs.Sleep.BeforeUse(r, p)
		}
		r.Running.Store(p)
		return nil
	}()
	rs.mu.Lock()
	r.busy = false
	again := r.rest == RestNone || r.unwanted || err != nil
	r.rest, r.point = RestNone, nil
	closed := rs.closed
	if errors.Is(err, partition.ErrChosen) {
		r.found = false
	} else if err != nil && !(closed && errors.Is(err, partition.ErrClosed)) {
		rs.failedLocked(r, err)
		if r.retryAt = time.Now(); !r.damaged {
			r.retryAt = r.retryAt.Add(RetryPause)
		}
	} else {
		r.err = err
	}
	if u, ok := errors.AsType[*partition.Unclean](err); ok {
		r.unclean = &u.LogPosition
	}
	rs.trackLocked(r)
	rs.mu.Unlock()
	if err == nil {
		rs.host.ReplicaOpened(r)
	}
	rs.Sleep.Changed(r)
	if again {
		rs.ReconcileSoon()
	}
}

// CloseAll closes every replica, many at a time. No replica is opened afterwards.
func (rs *Table) CloseAll() error {
	rs.mu.Lock()
	rs.closed = true
	all := make([]*Local, 0, len(rs.byID))
	for _, r := range rs.byID {
		all = append(all, r)
	}
	rs.mu.Unlock()
	rs.dirs.close()
	rs.wg.Wait() // wait for opens and removals in progress
	errs := make([]error, len(all))
	var closing errgroup.Group
	closing.SetLimit(ParallelOpens)
	for i, r := range all {
		r.Settling.Lock()
		r.StopTimer()
		r.Settling.Unlock()
		p := rs.take(r)
		if p == nil {
			continue
		}
		closing.Go(func() error {
			if err := p.Close(); err != nil {
				errs[i] = fmt.Errorf("cluster: closing %s-%d: %w", r.Topic, r.Key.Partition, err)
			}
			return nil
		})
	}
	_ = closing.Wait()
	return errors.Join(errs...)
}

// OpeningInternal counts the replicas of internal topics that are not open yet.
func (rs *Table) OpeningInternal() (opening int) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for r := range rs.pending {
		if r.internal && !r.unwanted && r.err == nil && r.Running.Load() == nil {
			opening++
		}
	}
	return opening
}

// Counts returns the number of local replicas, how many of them are not open yet, and how many are damaged.
func (rs *Table) Counts() (total, opening, damaged int) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	total, opening = len(rs.byID), len(rs.deferred)
	for r := range rs.pending {
		switch {
		case r.err != nil: // Failures lists these replicas
			if r.damaged {
				damaged++
			}
		case r.Running.Load() == nil && r.rest == RestNone:
			opening++
		}
	}
	return total, opening, damaged
}
