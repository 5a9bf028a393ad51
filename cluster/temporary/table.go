// Package temporary holds the in-memory queues of a broker.
package temporary

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
)

// Options connects a Table to its broker.
type Options struct {
	Self   int32
	Logger *slog.Logger
	Now    func() time.Time // the wall clock
	// RetentionInterval is the time between two applications of retention.
	RetentionInterval time.Duration

	// Messages that do not fit into Memory are moved to files in Dir, which belongs to the table alone.
	Memory *memory.Budget
	FS     vfs.FS
	Dir    string

	// Machine and Shares create the ledger and the share group state of a partition. Without Machine, no queue opens.
	Machine func(t *meta.Topic, partition int32) partition.StateMachine
	Shares  func(t *meta.Topic, partition int32) partition.Shares

	Metadata     *metaclient.Client
	DiskFull     func() bool
	ClockTrusted func(now time.Time) error // see partition.Options
}

// Table holds the in-memory partitions of the temporary queues that this process has declared (see
// meta.Topic.InMemory). They are not in the replica table, because they are never elected, announced, repaired or
// moved.
type Table struct {
	opt      Options
	metadata *metaclient.Client

	process uint64
	pool    *partition.MemoryPool
	count   atomic.Int64 // open partitions

	// changing serializes opening and closing, and guards the fields in this block. It is taken before mu.
	changing sync.Mutex
	early    []meta.TopicID // opened on demand since Run last read the metadata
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
		if leads, ok := m.(replica.Leading); ok {
			leads.Leads(p.Partition, leading, partition.MemoryEpoch)
		}
	}
}

// New returns an empty table, and removes the files of an earlier process.
func New(o Options) (*Table, error) {
	if err := o.FS.RemoveAll(o.Dir); err != nil {
		return nil, fmt.Errorf("cluster: removing the files of temporary queues: %w", err)
	}

	o.Memory.Spill.Use(o.FS, filepath.Join(o.Dir, "waiting"))
	return &Table{
		opt: o, metadata: o.Metadata, process: uint64(time.Now().UnixNano()),
		topics: map[meta.TopicID]*temporaryTopic{},
		pool: partition.NewMemoryPool(partition.MemoryOptions{
			FS: o.FS, Dir: o.Dir, Memory: &o.Memory.Temporary, Logger: o.Logger,
		}),
	}, nil
}

// Holds reports whether t, which may be nil, is an in-memory queue of this process.
func (tt *Table) Holds(t *meta.Topic) bool {
	return t.InMemory() && t.Queue.Broker == tt.opt.Self && t.Queue.Run == tt.process
}

// Find returns a partition of an in-memory queue of this process. It opens the queue if Run has
// not done so yet.
func (tt *Table) Find(id meta.TopicID, p int32) (*partition.Partition, bool) {
	tt.mu.RLock()
	open := tt.topics[id]
	tt.mu.RUnlock()
	if open == nil && tt.Holds(tt.metadata.Image().TopicByID(id)) {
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
func (tt *Table) open(t *meta.Topic) *temporaryTopic {
	if tt.closed || !tt.Holds(t) || tt.opt.Machine == nil {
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
			DiskFull: tt.ownDiskFull, ClockTrusted: tt.opt.ClockTrusted, Logger: tt.opt.Logger, Now: tt.opt.Now,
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
func (tt *Table) ownDiskFull() error {
	if tt.opt.DiskFull() {
		return fmt.Errorf("%w: on broker %d", partition.ErrDiskFull, tt.opt.Self)
	}
	return nil
}

// close closes a queue if it is open. tt.changing must be held.
func (tt *Table) close(id meta.TopicID) {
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
func (tt *Table) closeAll() {
	tt.changing.Lock()
	defer tt.changing.Unlock()
	tt.closed = true
	for id := range tt.topics {
		tt.close(id)
	}
}

// Run opens and closes in-memory queues as the metadata changes, and applies retention to them.
func (tt *Table) Run(ctx context.Context) {
	defer tt.closeAll()
	retention := time.NewTicker(tt.opt.RetentionInterval)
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
func (tt *Table) follow(seen *meta.Image, newSettings bool) *meta.Image {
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

func (tt *Table) retain(ctx context.Context) {
	tt.mu.RLock()
	all := slices.Collect(maps.Values(tt.topics))
	tt.mu.RUnlock()
	for _, open := range all {
		for _, p := range open.partitions {
			_, _ = p.Retain(ctx) // an in-memory partition finishes in one step, and cannot fail
		}
	}
}

// Process identifies this process among the runs of this broker. It is the Run of the queues that the table holds.
func (tt *Table) Process() uint64 { return tt.process }

// Count returns the number of open partitions.
func (tt *Table) Count() int { return int(tt.count.Load()) }

// Usage returns how many bytes the queues have in memory and in files.
func (tt *Table) Usage() (memory, files int64) { return tt.pool.Usage() }
