package upkeep

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Cleaner compacts the local replicas (docs/design/compaction.md). It starts with the logs that have the highest dirty
// ratio, and limits both the number of concurrent compactions and their total I/O rate.
type Cleaner struct {
	log      *slog.Logger
	memory   *memory.Budget
	metadata *metaclient.Client
	peers    *peers.View
	disk     *storage.Disk
	replicas *replica.Table

	runs, failures, bytes, reclaimed atomic.Uint64
	running                          atomic.Int64
	due                              atomic.Int64
	maxRatio                         atomic.Uint64 // dirty ratio of the dirtiest log, in millionths

	mu      sync.Mutex // guards the fields below
	next    time.Time  // when the rate limit allows more I/O
	waits   map[uint64]time.Time
	at      map[uint64]bool // IDs of the replicas that are being compacted
	changed chan struct{}
}

// NewCleaner returns a Cleaner, which does its work in Run.
func NewCleaner(o Options) *Cleaner {
	return &Cleaner{
		log: o.Logger, memory: o.Memory, metadata: o.Metadata, peers: o.Peers, disk: o.Disk, replicas: o.Replicas,
		waits: map[uint64]time.Time{}, at: map[uint64]bool{}, changed: make(chan struct{}, 1),
	}
}

// CleanerStats describes the work of a Cleaner since the broker started.
type CleanerStats struct {
	Runs, Failures        uint64
	Bytes, ReclaimedBytes uint64 // read and written, and removed from the logs
	Running, Due          int64  // logs; those that are due include those that are being compacted
	MaxDirtyRatio         float64
}

// Stats returns the current values. They are not read atomically.
func (c *Cleaner) Stats() CleanerStats {
	return CleanerStats{
		Runs: c.runs.Load(), Failures: c.failures.Load(), Bytes: c.bytes.Load(), ReclaimedBytes: c.reclaimed.Load(),
		Running: c.running.Load(), Due: c.due.Load(), MaxDirtyRatio: float64(c.maxRatio.Load()) / 1e6,
	}
}

var errNoSpace = errors.New("cluster: not enough free disk space to compact")

const (
	cleanerCallTimeout = 2 * time.Second
	cleanerRetry       = time.Minute // pause before a failed compaction is retried
	cleanerMinFree     = 64 << 20    // free disk space, in bytes, that compaction never uses
)

// Run starts compactions, and sleeps for log.cleaner.backoff.ms when none is due. Nothing is compacted until the topic
// settings are current, because compaction may have been disabled while this broker was down.
func (c *Cleaner) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if !c.metadata.Config().CleanerEnabled() {
		return
	}
	wg.Go(func() {
		for retry.Sleep(ctx, max(c.metadata.Config().CleanerBackoff(), 100*time.Millisecond)) == nil {
			if c.replicas.Current.Load() {
				c.maintain(ctx)
			}
		}
	})
	for ctx.Err() == nil {
		backoff := max(c.metadata.Config().CleanerBackoff(), 100*time.Millisecond)
		r := c.dirtiest()
		if r == nil || int(c.running.Load()) >= c.metadata.Config().CleanerThreads() {
			select {
			case <-ctx.Done():
			case <-c.changed:
			case <-time.After(backoff):
			}
			continue
		}
		c.mu.Lock()
		c.at[r.Self.ID] = true
		c.mu.Unlock()
		c.running.Add(1)
		wg.Go(func() {
			c.clean(ctx, r, backoff)
			c.running.Add(-1)
			work.Signal(c.changed)
		})
	}
}

// dirtiest returns the next replica to compact, or nil if none is due. It prefers overdue replicas, and then the
// replica with the highest dirty ratio.
func (c *Cleaner) dirtiest() *replica.Local {
	if !c.replicas.Current.Load() {
		return nil
	}
	var best *replica.Local
	var most float64
	due := int64(0)
	ratio := 0.0
	for _, r := range c.replicas.Maintained() {
		p := r.Partition()
		if p == nil {
			continue
		}
		d := p.Compactor().Status()
		ratio = max(ratio, d.Ratio())
		c.mu.Lock()
		busy := c.at[r.Self.ID] || time.Now().Before(c.waits[r.Self.ID])
		c.mu.Unlock()
		if !d.Due {
			continue
		}
		due++
		weight := d.Ratio()
		if d.Overdue {
			weight++
		}
		if !busy && (best == nil || weight > most) {
			best, most = r, weight
		}
	}
	c.due.Store(due)
	c.maxRatio.Store(uint64(ratio * 1e6))
	return best
}

func (c *Cleaner) clean(ctx context.Context, r *replica.Local, backoff time.Duration) {
	wait := backoff
	begin := time.Now()
	p := r.Partition()
	if p != nil {
		defer c.replicas.MaintenanceDone(r, p)
		conf := c.metadata.Config()
		done, err := p.Compactor().Clean(partition.Cleaner{
			BufferBytes: min(conf.CleanerBufferBytes(), c.memory.KeyMaps()) / int64(conf.CleanerThreads()),
			Load:        conf.CleanerLoad(), Pace: c.pacer(ctx),
		})
		c.runs.Add(1)
		c.reclaimed.Add(uint64(max(done.BytesBefore-done.BytesAfter, 0)))
		switch {
		case err != nil && ctx.Err() == nil && !errors.Is(err, partition.ErrClosed):
			c.failures.Add(1)
			wait = max(wait, cleanerRetry)
			c.log.Warn("Compacting a replica",
				"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "err", err)
		case err == nil:
			c.log.Debug("Compacted",
				"topic", r.Topic, "partition", r.Key.Partition, "before", done.BytesBefore, "after", done.BytesAfter,
				"segments", done.SegmentsBefore, "now", done.SegmentsAfter, "passes", done.Passes, "took", time.Since(begin))
		}
	}
	c.mu.Lock()
	delete(c.at, r.Self.ID)
	c.waits[r.Self.ID] = time.Now().Add(wait)
	for id, t := range c.waits { // also drops the entries of deleted replicas
		if time.Since(t) > cleanerRetry {
			delete(c.waits, id)
		}
	}
	c.mu.Unlock()
}

// pacer returns a function that limits all compactions together to log.cleaner.io.max.bytes.per.second.
func (c *Cleaner) pacer(ctx context.Context) func(int, <-chan struct{}) error {
	return func(bytes int, stop <-chan struct{}) error {
		// Compaction needs space before it frees any. It must leave the reserve for essential writes (safety rule 14).
		if c.disk.IsFull() {
			if disk := c.disk.LastChecked(); disk.FreeBytes < min(disk.MarkBytes/2, cleanerMinFree) {
				return errNoSpace
			}
		}
		c.bytes.Add(uint64(bytes))
		took := float64(bytes) / c.metadata.Config().CleanerBytesPerSecond() * float64(time.Second)
		c.mu.Lock()
		now := time.Now()
		if c.next.Before(now) {
			c.next = now
		}
		c.next = c.next.Add(time.Duration(min(took, float64(time.Minute))))
		ahead := c.next.Sub(now)
		c.mu.Unlock()
		if ahead > scrubTick {
			select {
			case <-ctx.Done():
			case <-stop:
			case <-time.After(ahead):
			}
		}
		return ctx.Err()
	}
}

// maintain rolls active segments that are due for compaction. For each partition that this broker leads, it also finds
// the offset up to which all replicas are compacted, so that tombstones below it can be removed (safety rule 20).
func (c *Cleaner) maintain(ctx context.Context) {
	asks := map[int32][]partition.Replica{}
	var leaders []*replica.Local
	for _, r := range c.replicas.Maintained() {
		p := r.Partition()
		if p == nil {
			continue
		}
		if err := p.Compactor().Roll(); err != nil {
			c.log.Warn("Rolling a segment for compaction", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
		}
		if p.Config().CleanupCompact {
			c.replicas.MaintenanceDone(r, p)
		}
		if _, leads := p.Leading(); !leads {
			continue
		}
		leaders = append(leaders, r)
		for _, other := range p.Compactor().PurgePeers() {
			asks[other.Node] = append(asks[other.Node], other)
		}
	}
	cleaned := c.askCleaned(ctx, asks)
	for _, r := range leaders {
		p := r.Partition()
		if p == nil {
			continue
		}
		// A partition without a quorum must not block the others.
		pctx, cancel := context.WithTimeout(ctx, cleanerCallTimeout)
		err := p.Compactor().Purge(pctx, func(r partition.Replica) (int64, bool) {
			at, ok := cleaned[r]
			return at, ok
		})
		cancel()
		if err != nil && ctx.Err() == nil && !errors.Is(err, partition.ErrNotLeader) {
			c.log.Warn("Removing tombstones", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
		}
	}
}

// askCleaned asks brokers how far the given replicas are compacted. The replicas of a broker that does not answer are
// missing from the result, so their partitions keep their tombstones until the broker returns or is replaced.
func (c *Cleaner) askCleaned(ctx context.Context, asks map[int32][]partition.Replica) map[partition.Replica]int64 {
	out := map[partition.Replica]int64{}
	questions := map[int32][]byte{}
	for node, replicas := range asks {
		for _, r := range replicas {
			questions[node] = binary.AppendUvarint(questions[node], r.ID)
		}
	}
	c.peers.AskEach(ctx, cleanerCallTimeout, wire.KindCleaned, questions, func(node int32, b []byte) {
		answer := wire.Reader{Rest: b}
		for _, r := range asks[node] {
			if at := answer.Uvarint(); !answer.Bad && at > 0 {
				out[r] = int64(at - 1)
			}
		}
	})
	return out
}

// AnswerCleaned handles a request from askCleaned. For each requested replica it returns the compacted offset plus one,
// or 0 if the replica is not open.
func (c *Cleaner) AnswerCleaned(payload []byte) ([]byte, error) {
	var out []byte
	for r := (&wire.Reader{Rest: payload}); len(r.Rest) > 0; {
		id := r.Uvarint()
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		at := uint64(0)
		if p := c.replicas.ByReplica(id); p != nil && p.Err() == nil {
			at = uint64(p.Compactor().CleanedOffset()) + 1
		}
		out = binary.AppendUvarint(out, at)
	}
	return out, nil
}
