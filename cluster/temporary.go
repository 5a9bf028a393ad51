package cluster

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// temporaryTable holds the in-memory partitions of the temporary queues that this process has declared (see
// meta.Topic.InMemory). They are not in the replica table, because they are never elected, announced, repaired or
// moved.
type temporaryTable struct {
	local
	metadata *metaclient.Client
	peers    *peers.View
	clock    *clock.Clock
	disk     *storage.Disk

	process uint64 // see Node.Process
	pool    *partition.MemoryPool
	count   atomic.Int64 // open partitions

	// changing serializes opening and closing, and guards the fields in this block. It is taken before mu.
	changing sync.Mutex
	early    []meta.TopicID // opened on demand since temporaryLoop last read the metadata
	closed   bool

	mu     sync.RWMutex // guards topics; changes also require changing
	topics map[meta.TopicID]*temporaryTopic
}

// temporaryTopic is an open temporary queue.
type temporaryTopic struct {
	config     atomic.Pointer[config.Topic]
	partitions []temporaryPartition
}

type temporaryPartition struct {
	*partition.Partition
	machines [2]any // its ledger and its share groups
}

func (p *temporaryPartition) setLeading(leading bool) {
	for _, m := range p.machines {
		if leads, ok := m.(Leading); ok {
			leads.Leads(p.Partition, leading, partition.MemoryEpoch)
		}
	}
}

// init prepares the table, and removes the files of an earlier process.
func (tt *temporaryTable) init() error {
	dir := filepath.Join(tt.opt.DataDir, datadir.TemporaryDir)
	if err := tt.opt.FS.RemoveAll(dir); err != nil {
		return fmt.Errorf("cluster: removing the files of temporary queues: %w", err)
	}
	tt.opt.Memory.Spill.Use(tt.opt.FS, filepath.Join(dir, "waiting"))
	tt.process = uint64(time.Now().UnixNano())
	tt.pool = partition.NewMemoryPool(partition.MemoryOptions{
		FS: tt.opt.FS, Dir: dir, Memory: &tt.opt.Memory.Temporary, Logger: tt.log,
	})
	tt.topics = map[meta.TopicID]*temporaryTopic{}
	return nil
}

// holdsInMemory reports whether t, which may be nil, is an in-memory queue of this process.
func (tt *temporaryTable) holdsInMemory(t *meta.Topic) bool {
	return t.InMemory() && t.Queue.Broker == tt.self && t.Queue.Run == tt.process
}

// leader returns the leader of a partition of an in-memory queue. It is the broker that declared the queue.
// Only that broker itself can tell that the queue belongs to an earlier process.
func (tt *temporaryTable) leader(t *meta.Topic, p int32) (Leader, bool) {
	broker := t.Queue.Broker
	if p < 0 || int(p) >= len(t.Partitions) || !tt.peers.Alive(broker) || (broker == tt.self && !tt.holdsInMemory(t)) {
		return noLeader, false
	}
	return Leader{Node: broker, Epoch: partition.MemoryEpoch}, true
}

// find returns a partition of an in-memory queue of this process. It opens the queue if temporaryLoop has
// not done so yet.
func (tt *temporaryTable) find(id meta.TopicID, p int32) (*partition.Partition, bool) {
	tt.mu.RLock()
	open := tt.topics[id]
	tt.mu.RUnlock()
	if open == nil && tt.holdsInMemory(tt.metadata.Image().TopicByID(id)) {
		tt.changing.Lock()
		if open = tt.open(tt.metadata.Image().TopicByID(id)); open != nil {
			tt.early = append(tt.early, id)
		}
		tt.changing.Unlock()
	}
	if open == nil || p < 0 || int(p) >= len(open.partitions) {
		return nil, false
	}
	return open.partitions[p].Partition, true
}

// open opens t unless it is open. It returns nil unless t is an in-memory queue of this process.
// tt.changing must be held.
func (tt *temporaryTable) open(t *meta.Topic) *temporaryTopic {
	if tt.closed || !tt.holdsInMemory(t) || tt.opt.Machine == nil {
		return nil
	}
	if open := tt.topics[t.ID]; open != nil {
		return open
	}
	open := &temporaryTopic{partitions: make([]temporaryPartition, len(t.Partitions))}
	open.config.Store(new(tt.metadata.TopicConfig(t)))
	for i := range t.Partitions {
		o := partition.Options{
			Topic: t.Name, TopicID: t.ID, ID: int32(i), Self: replica.InRaft(t.Partitions[i].Replicas[0]),
			Machine: tt.opt.Machine(t, int32(i)), Config: func() config.Topic { return *open.config.Load() },
			DiskFull: tt.ownDiskFull, ClockTrusted: tt.clock.Trusted, Logger: tt.log, Now: tt.opt.Now,
			Memory:            tt.opt.Memory,
			ReplicationFactor: func() int { return 1 },
			ProducerExpiry:    func() time.Duration { return tt.metadata.Config().ProducerIDExpiration() },
		}
		if tt.opt.Shares != nil {
			o.Shares = tt.opt.Shares(t, int32(i))
		}
		open.partitions[i] = temporaryPartition{partition.OpenMemory(o, tt.pool), [2]any{o.Machine, o.Shares}}
	}
	tt.mu.Lock()
	tt.topics[t.ID] = open
	tt.mu.Unlock()
	tt.count.Add(int64(len(open.partitions)))
	for i := range open.partitions {
		open.partitions[i].setLeading(true)
	}
	return open
}

// ownDiskFull returns an error while this broker's disk is full. A temporary queue then rejects messages, because it
// could not move them out of memory.
func (tt *temporaryTable) ownDiskFull() error {
	if tt.disk.IsFull() {
		return fmt.Errorf("%w: on broker %d", partition.ErrDiskFull, tt.self)
	}
	return nil
}

// close closes a queue if it is open. tt.changing must be held.
func (tt *temporaryTable) close(id meta.TopicID) {
	open := tt.topics[id]
	if open == nil {
		return
	}
	tt.mu.Lock()
	delete(tt.topics, id)
	tt.mu.Unlock()
	tt.count.Add(-int64(len(open.partitions)))
	for i := range open.partitions {
		open.partitions[i].Discard()
		open.partitions[i].setLeading(false)
	}
}

// CloseAll closes every queue. None is opened afterwards.
func (tt *temporaryTable) closeAll() {
	tt.changing.Lock()
	defer tt.changing.Unlock()
	tt.closed = true
	for id := range tt.topics {
		tt.close(id)
	}
}

// temporaryLoop opens and closes in-memory queues as the metadata changes, and applies retention to them.
func (tt *temporaryTable) temporaryLoop(ctx context.Context) {
	defer tt.closeAll()
	retention := time.NewTicker(tt.timing.Retention)
	defer retention.Stop()
	var seen *meta.Image
	var settings *config.Broker
	for {
		changed := tt.metadata.Changed()
		tt.metadata.FollowSettings()
		current := tt.metadata.Config()
		seen, settings = tt.follow(seen, current != settings), current
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-retention.C:
			tt.retain(ctx)
		}
	}
}

// follow applies the changes since an earlier image, and returns the image that it has reached.
func (tt *temporaryTable) follow(seen *meta.Image, newSettings bool) *meta.Image {
	tt.changing.Lock()
	defer tt.changing.Unlock()
	img := tt.metadata.Image() // read under the lock, so that it is at least as new as every open queue
	for _, c := range img.TopicChanges(seen) {
		if c.New == nil {
			tt.close(c.Old.ID)
		} else if open := tt.topics[c.New.ID]; open != nil {
			open.config.Store(new(tt.metadata.TopicConfig(c.New)))
		} else {
			tt.open(c.New)
		}
	}
	// A queue that was created and deleted between the two images is not among the changes.
	for _, id := range tt.early {
		if img.TopicByID(id) == nil {
			tt.close(id)
		}
	}
	tt.early = nil
	if newSettings {
		for id, open := range tt.topics {
			open.config.Store(new(tt.metadata.TopicConfig(img.TopicByID(id))))
		}
	}
	return img
}

func (tt *temporaryTable) retain(ctx context.Context) {
	tt.mu.RLock()
	all := slices.Collect(maps.Values(tt.topics))
	tt.mu.RUnlock()
	for _, open := range all {
		for _, p := range open.partitions {
			_, _ = p.Retain(ctx) // an in-memory partition finishes in one step, and cannot fail
		}
	}
}

// addTo counts the in-memory partitions in the status of the broker.
func (tt *temporaryTable) addTo(s *Status) {
	count := int(tt.count.Load())
	_, files := tt.pool.Usage()
	s.Replicas += count
	s.Leading += count
	s.LogBytes += files
}
