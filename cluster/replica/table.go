// Package replica holds the table of a broker's replicas, and the reports in which brokers describe them to each other.
package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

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
	Newest  func() *meta.Image // for catchUp; may be nil
	dirs    *directories
	configs *topicConfigs
	self    int32
	inc     uint64
	log     *slog.Logger

	mu          sync.RWMutex // guards the maps and closed, and the state of each replica
	byID        map[uint64]*Local
	byKey       map[meta.PartitionKey]*Local
	notes       []interface{ discard(*Local) } // see NewNotes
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

	Unsettled    *Queue        // receives the replicas whose state, metadata or settings have changed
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

	// KindOf decides whether a replica that is new to the table rests, and at which point a stored one sleeps. It is
	// called with the table's lock held.
	KindOf(img *meta.Image, r *Local, t *meta.Topic, found bool) (RestKind, *partition.SleepPoint)
	// BeforeUse is called with a partition that was opened asleep, before anybody else can use it.
	BeforeUse(r *Local, p *partition.Partition)
	ReplicaOpened(r *Local)
}

const (
	ParallelOpens  = 128
	ReconcilePause = 20 * time.Millisecond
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
		slots: make(chan struct{}, ParallelOpens), Again: make(chan struct{}, 1),
		Unsettled: NewQueue(), Moved: NewQueue(),
	}, nil
}

// ReconcileSoon requests a call of Reconcile. It does not block.
func (rs *Table) ReconcileSoon() { work.Signal(rs.Again) }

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
	if r := rs.byID[id]; r != nil && r.life.phase == open {
		return r.Partition()
	}
	return nil
}

// ConfigsChanged resolves the configuration of each topic again whose settings differ between the two images. If the
// argument all is true, it does so for every topic, and leaves it to the caller to settle all replicas.
func (rs *Table) ConfigsChanged(old, next *meta.Image, all bool) {
	if all {
		rs.configs.followAll(next)
		return
	}

	changed := rs.configs.follow(old, next)
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, t := range changed {
		for i := range t.Partitions {
			if r := rs.byKey[meta.PartitionKey{Topic: t.ID, Partition: int32(i)}]; r != nil {
				rs.Unsettled.Add(r)
			}
		}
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
		p := rs.takeForGood(r)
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
