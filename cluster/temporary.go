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

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// temporaryTable holds the in-memory partitions of the temporary queues that this process has declared (see
// meta.Topic.InMemory). They are not in the replica table, because they are never elected, announced, repaired or
// moved.
type temporaryTable struct {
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

// initTemporary prepares the table, and removes the files of an earlier process.
func (n *Node) initTemporary() error {
	dir := filepath.Join(n.opt.DataDir, datadir.TemporaryDir)
	if err := n.opt.FS.RemoveAll(dir); err != nil {
		return fmt.Errorf("cluster: removing the files of temporary queues: %w", err)
	}
	n.temporary.process = uint64(time.Now().UnixNano())
	n.temporary.pool = partition.NewMemoryPool(partition.MemoryOptions{
		FS: n.opt.FS, Dir: dir, Memory: &n.opt.Memory.Temporary, Logger: n.log,
	})
	n.temporary.topics = map[meta.TopicID]*temporaryTopic{}
	return nil
}

// Process identifies this process among the runs of this broker. It is the Run of the temporary queues declared here.
func (n *Node) Process() uint64 { return n.temporary.process }

// holdsInMemory reports whether t, which may be nil, is an in-memory queue of this process.
func (n *Node) holdsInMemory(t *meta.Topic) bool {
	return t.InMemory() && t.Queue.Broker == n.self && t.Queue.Run == n.temporary.process
}

// temporaryLeader returns the leader of a partition of an in-memory queue. It is the broker that declared the queue.
// Only that broker itself can tell that the queue belongs to an earlier process.
func (n *Node) temporaryLeader(t *meta.Topic, p int32) (Leader, bool) {
	broker := t.Queue.Broker
	if p < 0 || int(p) >= len(t.Partitions) || !n.Alive(broker) || (broker == n.self && !n.holdsInMemory(t)) {
		return noLeader, false
	}
	return Leader{Node: broker, Epoch: partition.MemoryEpoch}, true
}

// temporaryPartition returns a partition of an in-memory queue of this process. It opens the queue if temporaryLoop has
// not done so yet.
func (n *Node) temporaryPartition(id meta.TopicID, p int32) (*partition.Partition, bool) {
	tt := &n.temporary
	tt.mu.RLock()
	open := tt.topics[id]
	tt.mu.RUnlock()
	if open == nil && n.holdsInMemory(n.Image().TopicByID(id)) {
		tt.changing.Lock()
		if open = n.openTemporary(n.Image().TopicByID(id)); open != nil {
			tt.early = append(tt.early, id)
		}
		tt.changing.Unlock()
	}
	if open == nil || p < 0 || int(p) >= len(open.partitions) {
		return nil, false
	}
	return open.partitions[p].Partition, true
}

// openTemporary opens t unless it is open. It returns nil unless t is an in-memory queue of this process.
// n.temporary.changing must be held.
func (n *Node) openTemporary(t *meta.Topic) *temporaryTopic {
	tt := &n.temporary
	if tt.closed || !n.holdsInMemory(t) || n.opt.Machine == nil {
		return nil
	}
	if open := tt.topics[t.ID]; open != nil {
		return open
	}
	open := &temporaryTopic{partitions: make([]temporaryPartition, len(t.Partitions))}
	open.config.Store(new(n.topicConfig(t)))
	for i := range t.Partitions {
		o := partition.Options{
			Topic: t.Name, TopicID: t.ID, ID: int32(i), Self: raftReplica(t.Partitions[i].Replicas[0]),
			Machine: n.opt.Machine(t, int32(i)), Config: func() config.Topic { return *open.config.Load() },
			DiskFull: n.ownDiskFull, ClockTrusted: n.clock.trusted, Logger: n.log, Now: n.opt.Now, Memory: n.opt.Memory,
			ReplicationFactor: func() int { return 1 },
			ProducerExpiry:    func() time.Duration { return n.Config().ProducerIDExpiration() },
		}
		if n.opt.Shares != nil {
			o.Shares = n.opt.Shares(t, int32(i))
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
func (n *Node) ownDiskFull() error {
	if n.disk.isFull() {
		return fmt.Errorf("%w: on broker %d", partition.ErrDiskFull, n.self)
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

// closeAll closes every queue. None is opened afterwards.
func (tt *temporaryTable) closeAll() {
	tt.changing.Lock()
	defer tt.changing.Unlock()
	tt.closed = true
	for id := range tt.topics {
		tt.close(id)
	}
}

// temporaryLoop opens and closes in-memory queues as the metadata changes, and applies retention to them.
func (n *Node) temporaryLoop(ctx context.Context) {
	defer n.temporary.closeAll()
	retention := time.NewTicker(n.timing.Retention)
	defer retention.Stop()
	var seen *meta.Image
	var settings *config.Broker
	for {
		changed := n.Changed()
		n.followSettings()
		current := n.Config()
		seen, settings = n.followTemporary(seen, current != settings), current
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-retention.C:
			n.retainTemporary(ctx)
		}
	}
}

// followTemporary applies the changes since an earlier image, and returns the image that it has reached.
func (n *Node) followTemporary(seen *meta.Image, newSettings bool) *meta.Image {
	tt := &n.temporary
	tt.changing.Lock()
	defer tt.changing.Unlock()
	img := n.Image() // read under the lock, so that it is at least as new as every open queue
	for _, c := range img.TopicChanges(seen) {
		if c.New == nil {
			tt.close(c.Old.ID)
		} else if open := tt.topics[c.New.ID]; open != nil {
			open.config.Store(new(n.topicConfig(c.New)))
		} else {
			n.openTemporary(c.New)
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
			open.config.Store(new(n.topicConfig(img.TopicByID(id))))
		}
	}
	return img
}

func (n *Node) retainTemporary(ctx context.Context) {
	n.temporary.mu.RLock()
	all := slices.Collect(maps.Values(n.temporary.topics))
	n.temporary.mu.RUnlock()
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

// TemporaryBytes returns how many bytes this broker's temporary queues have in memory and in files.
func (n *Node) TemporaryBytes() (memory, files int64) { return n.temporary.pool.Usage() }

// DeleteTogether deletes topics with as few commands as the cluster's feature level allows. Topics that do not exist
// are ignored. After an error, some of the topics may have been deleted.
func (n *Node) DeleteTogether(ctx context.Context, ids []meta.TopicID) error {
	if n.Image().Feature(meta.FeatureBalsa) < meta.LightLevel {
		for i, err := range n.DeleteTopics(ctx, ids) {
			if err != nil && n.Image().TopicByID(ids[i]) != nil {
				return err
			}
		}
		return nil
	}
	for some := range slices.Chunk(ids, meta.MaxDeletedTopics) {
		if _, err := n.ctl.Propose(ctx, meta.DeleteTopics{IDs: some}); err != nil {
			return err
		}
	}
	return nil
}
