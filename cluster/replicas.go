package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

// replicaTable holds the local replicas. It creates, opens, closes and deletes them concurrently, as the metadata
// requires. A replica that fails is reported and does not block the others.
type replicaTable struct {
	host replicaHost
	fs   vfs.FS
	dir  string // <data>/topics
	self int32
	inc  uint64
	log  *slog.Logger

	mu          sync.RWMutex // guards the maps and closed, and the state of each replica
	byID        map[uint64]*replica
	byKey       map[meta.PartitionKey]*replica
	onDisk      map[uint64]string // replica directories found at startup that are not in byID
	quarantined map[string]string // directories of replaced replicas, by quarantineKey
	configs     map[meta.TopicID]*atomic.Pointer[config.Topic]
	closed      bool

	slots    chan struct{}
	deleting chan struct{} // semaphore for deleteInBackground
	wg       sync.WaitGroup

	again        chan struct{} // requests another call of reconcile
	reconciled   atomic.Bool   // reconcile has been called
	foundDamaged atomic.Uint64 // replicas found damaged since the broker started
	// current is true once the topic settings come from current metadata. Until then, no data may be deleted.
	current atomic.Bool
}

// replicaHost is the part of the node that the table needs.
type replicaHost interface {
	openPartition(r *replica, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic) (*partition.Partition, error)
	deleteVotes(id uint64) error
	topicConfig(t *meta.Topic) config.Topic
	replicaOpened(r *replica)
}

const (
	deletedSuffix   = ".deleted"
	parallelOpens   = 128
	parallelDeletes = 4
	maxTopicInName  = 180 // file names are limited to 255 bytes; the replica ID keeps a cut name unique
	replicaRetry    = 5 * time.Second
	reconcilePause  = 20 * time.Millisecond
	closeAllTimeout = 30 * time.Second
)

func replicaDirName(topic string, part int32, id uint64) string {
	if len(topic) > maxTopicInName {
		topic = topic[:maxTopicInName]
	}
	return fmt.Sprintf("%s-%d-%d", topic, part, id)
}

func newReplicaTable(
	host replicaHost, fsys vfs.FS, dir string, self int32, inc uint64, logger *slog.Logger,
) (*replicaTable, error) {
	rs := &replicaTable{
		host: host, fs: fsys, dir: dir, self: self, inc: inc, log: logger, byID: make(map[uint64]*replica),
		byKey: make(map[meta.PartitionKey]*replica), onDisk: make(map[uint64]string),
		quarantined: make(map[string]string),
		configs:     make(map[meta.TopicID]*atomic.Pointer[config.Topic]), slots: make(chan struct{}, parallelOpens),
		again: make(chan struct{}, 1), deleting: make(chan struct{}, parallelDeletes),
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	if err := fsys.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	for _, e := range entries {
		name := e.Name()
		if strings.HasSuffix(name, deletedSuffix) {
			rs.deleteInBackground(filepath.Join(dir, name))
			continue
		}
		// Delete a staging directory synchronously, because its name may be reused immediately.
		if strings.HasSuffix(name, staging.Suffix) {
			if err := fsys.RemoveAll(filepath.Join(dir, name)); err != nil {
				return nil, fmt.Errorf("cluster: %w", err)
			}
			continue
		}
		if strings.HasSuffix(name, damagedSuffix) {
			rs.foundQuarantined(name)
			continue
		}
		if i := strings.LastIndexByte(name, '-'); i >= 0 {
			if id, err := strconv.ParseUint(name[i+1:], 10, 64); err == nil {
				rs.onDisk[id] = name
			}
		}
	}
	return rs, nil
}

func (rs *replicaTable) reconcileSoon() { signal(rs.again) }

func (rs *replicaTable) get(id uint64) (*replica, bool) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	r, ok := rs.byID[id]
	return r, ok
}

func (rs *replicaTable) find(k meta.PartitionKey) (*replica, bool) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	r, ok := rs.byKey[k]
	return r, ok
}

// led returns the local replica of a partition if it is the leader.
func (rs *replicaTable) led(k meta.PartitionKey) (r *replica, p *partition.Partition, ok bool) {
	if r, ok = rs.find(k); ok {
		p, ok = r.led()
	}
	return r, p, ok
}

// byReplica returns the open partition of a replica ID, or nil.
func (rs *replicaTable) byReplica(id uint64) *partition.Partition {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	if r := rs.byID[id]; r != nil && !r.busy {
		return r.Partition()
	}
	return nil
}

// open lists the replicas whose partition is open.
func (rs *replicaTable) open() []*replica {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	out := make([]*replica, 0, len(rs.byID))
	for _, r := range rs.byID {
		if r.Running.Load() != nil {
			out = append(out, r)
		}
	}
	return out
}

// configLocked returns the configuration of a topic. It is resolved again only when the metadata changes.
func (rs *replicaTable) configLocked(t *meta.Topic) *atomic.Pointer[config.Topic] {
	c := rs.configs[t.ID]
	if c == nil {
		c = &atomic.Pointer[config.Topic]{}
		v := rs.host.topicConfig(t)
		c.Store(&v)
		rs.configs[t.ID] = c
	}
	return c
}

// configsChanged resolves the configuration of each topic again whose settings differ between the two images. If the
// argument all is true, it does so for every topic.
func (rs *replicaTable) configsChanged(old, next *meta.Image, all bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for id, c := range rs.configs {
		t, was := next.TopicsByID[id], old.TopicsByID[id]
		if t != nil && (all || was == nil || t != was && !maps.Equal(t.Configs, was.Configs)) {
			v := rs.host.topicConfig(t)
			c.Store(&v)
		}
	}
}

// reconcile starts opening and deleting replicas as img requires, and returns without waiting. The work runs in the
// background, and requests another call of reconcile when it ends.
//
// The argument current is false if img may predate this broker's start. Such an image may list a replica that has since
// moved away, and whose log and votes are deleted. If that replica were recreated, it could vote twice in a term
// (safety rule 1). With a stale image, reconcile therefore opens only replicas that exist on disk.
func (rs *replicaTable) reconcile(img *meta.Image, current bool) {
	if img.Version == 0 || img.ClusterID == "" {
		return // no cluster exists yet
	}
	now := time.Now()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		return
	}
	wanted := make(map[uint64]bool, len(rs.byID))
	for _, t := range img.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			for _, set := range [2][]meta.Replica{p.Replicas, p.Removing} {
				for _, mr := range set {
					if mr.Node == rs.self && mr.Incarnation == rs.inc {
						wanted[mr.ID] = true
						rs.wantLocked(img, t, p, mr, now, current)
					}
				}
			}
		}
	}
	for id, r := range rs.byID {
		if !wanted[id] && id < img.NextReplicaID && !r.busy {
			r.busy = true
			rs.startLocked(func() { rs.remove(r) })
		}
	}
	for id, name := range rs.onDisk {
		// Replica IDs are assigned in order and never reused. If the image does not list an ID below NextReplicaID,
		// that replica was deleted. A higher ID comes from metadata that this broker has not received yet.
		if wanted[id] || id >= img.NextReplicaID {
			continue
		}
		delete(rs.onDisk, id)
		rs.startLocked(func() { rs.discard(id, filepath.Join(rs.dir, name)) })
	}
	for id := range rs.configs {
		if img.TopicsByID[id] == nil {
			delete(rs.configs, id)
		}
	}
}

func (rs *replicaTable) wantLocked(
	img *meta.Image, t *meta.Topic, p *meta.Partition, mr meta.Replica, now time.Time, current bool,
) {
	r := rs.byID[mr.ID]
	if r == nil {
		r = &replica{
			Replica: failover.Replica{Self: raftReplica(mr)},
			key:     meta.PartitionKey{Topic: t.ID, Partition: p.ID}, topic: t.Name, dir: filepath.Join(rs.dir, replicaDirName(t.Name, p.ID, mr.ID)),
		}
		_, r.found = rs.onDisk[mr.ID]
		delete(rs.onDisk, mr.ID) // rs.byID tracks the replica now, so it is not deleted while it opens
		rs.byID[mr.ID] = r
		rs.byKey[r.key] = r
	}
	if order := preference(img, p); r.Order.Load() == nil || !slices.Equal(*r.Order.Load(), order) {
		r.Order.Store(&order)
	}
	if r.busy || r.damaged || r.unclean != nil || r.Running.Load() != nil || now.Before(r.retryAt) || !r.found && !current {
		return
	}
	if c := p.Recovery; c != nil && c.Replica == mr.ID && c.Term != r.refused {
		return // Recoverer must first make this replica the only voter
	}
	r.busy, r.old = true, !current
	var bootstrap []partition.Replica
	if p.InitialReplica(mr.ID) {
		bootstrap = make([]partition.Replica, len(p.Initial))
		for i, b := range p.Initial {
			bootstrap[i] = raftReplica(b)
		}
	}
	cfg := rs.configLocked(t)
	rs.startLocked(func() { rs.openOne(r, t, bootstrap, func() config.Topic { return *cfg.Load() }) })
}

// startLocked runs f in the background, as soon as there is a slot.
func (rs *replicaTable) startLocked(f func()) {
	rs.wg.Go(func() {
		rs.slots <- struct{}{}
		defer func() { <-rs.slots }()
		f()
	})
}

func (rs *replicaTable) openOne(r *replica, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic) {
	err := func() error {
		rs.mu.Lock()
		if rs.closed {
			rs.mu.Unlock()
			return partition.ErrClosed
		}
		r.Opened = time.Now()
		rs.mu.Unlock()
		p, err := rs.host.openPartition(r, t, bootstrap, cfg)
		if err != nil {
			return err
		}
		r.Running.Store(p)
		return nil
	}()
	rs.mu.Lock()
	r.busy = false
	closed := rs.closed
	if errors.Is(err, partition.ErrChosen) {
		r.found = false
	} else if err != nil && !(closed && errors.Is(err, partition.ErrClosed)) {
		rs.failedLocked(r, err)
		if r.retryAt = time.Now(); !r.damaged {
			r.retryAt = r.retryAt.Add(replicaRetry)
		}
	} else {
		r.err = err
	}
	if u, ok := errors.AsType[*partition.Unclean](err); ok {
		r.unclean = &u.LogPosition
	}
	rs.mu.Unlock()
	if err == nil {
		rs.host.replicaOpened(r)
	}
	rs.reconcileSoon()
}

// restart closes a replica and opens it again. This turns a candidate that cannot win its election back into a follower
// (safety rule 17).
func (rs *replicaTable) restart(r *replica) {
	rs.mu.Lock()
	if rs.closed || r.busy || r.Running.Load() == nil {
		rs.mu.Unlock()
		return
	}
	r.busy = true
	rs.mu.Unlock()
	rs.log.Info("Restarting a replica whose candidacy is stuck", "topic", r.topic, "partition", r.key.Partition)
	if p := r.Running.Swap(nil); p != nil {
		if err := p.Close(); err != nil {
			rs.log.Warn("Closing a replica", "topic", r.topic, "partition", r.key.Partition, "err", err)
		}
	}
	rs.mu.Lock()
	r.busy = false
	rs.mu.Unlock()
	rs.reconcileSoon()
}

// closeAll closes every replica, many at a time. No replica is opened afterwards.
func (rs *replicaTable) closeAll() error {
	rs.mu.Lock()
	rs.closed = true
	all := make([]*replica, 0, len(rs.byID))
	for _, r := range rs.byID {
		all = append(all, r)
	}
	rs.mu.Unlock()
	rs.wg.Wait() // wait for opens and removals in progress
	errs := make([]error, len(all))
	var closing errgroup.Group
	closing.SetLimit(parallelOpens)
	for i, r := range all {
		p := r.Running.Swap(nil)
		if p == nil {
			continue
		}
		closing.Go(func() error {
			if err := p.Close(); err != nil {
				errs[i] = fmt.Errorf("cluster: closing %s-%d: %w", r.topic, r.key.Partition, err)
			}
			return nil
		})
	}
	_ = closing.Wait()
	return errors.Join(errs...)
}

// openingInternal counts the replicas of internal topics that are not open yet.
func (rs *replicaTable) openingInternal(img *meta.Image) (opening int) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, r := range rs.byID {
		if t := img.Topics[r.topic]; t != nil && t.Internal && r.err == nil && r.Running.Load() == nil {
			opening++
		}
	}
	return opening
}

// state returns the number of local replicas, how many of them are not open yet, and how many are damaged.
func (rs *replicaTable) state() (total, opening, damaged int) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, r := range rs.byID {
		total++
		switch {
		case r.err != nil: // rs.failures lists these replicas
			if r.damaged {
				damaged++
			}
		case r.Running.Load() == nil:
			opening++
		}
	}
	return total, opening, damaged
}
