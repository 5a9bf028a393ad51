package keyindex

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

const (
	// interval is the time between two rounds over the indexed replicas.
	interval = 2 * time.Second
	// errorPause is how long a replica is skipped after an error.
	errorPause = time.Minute
	// New records are indexed once there are minRecords of them, or once the size of the log has changed by minBytes.
	// Until then, scanning them takes about a millisecond.
	minRecords = 8192
	minBytes   = 512 << 10
)

// Enabled reports whether the replicas of a topic have an index.
func Enabled(t *meta.Topic) bool {
	return t != nil && strings.EqualFold(strings.TrimSpace(t.Configs[config.KeyIndex]), "true")
}

// Indexer maintains and searches the indexes of all replicas on one broker, both leaders and followers. One goroutine
// builds them all from the committed log, so an idle replica costs only its entry in a map.
type Indexer struct {
	log *slog.Logger

	mu       sync.Mutex                 // guards searched
	searched map[meta.PartitionKey]bool // replicas whose files the next round examines, even if the log is unchanged

	// Only Run uses the fields below.
	image   *meta.Image
	topics  map[meta.TopicID]*indexedTopic
	builder builder
}

// indexedTopic is a topic whose replicas are indexed, or whose indexes must be deleted.
type indexedTopic struct {
	*meta.Topic
	replicas map[int32]*progress
}

// progress is what the indexer remembers about a local replica.
type progress struct {
	dir string // differs if the replica was replaced
	// current means that the index was complete when the log had this start, end and size.
	current          bool
	start, end, size int64
	catchingUp       bool // the last step has left work below this end
	notBefore        time.Time
	// rebuiltSize is the size of a compacted log's index after it was last built from scratch, or -1 during that build.
	rebuiltSize int64
}

// New returns an Indexer. Call Run to maintain the indexes.
func New(log *slog.Logger) *Indexer {
	return &Indexer{log: log, topics: map[meta.TopicID]*indexedTopic{}, builder: builder{limits: defaultLimits}}
}

// Spans returns disjoint ranges that together contain every record of a local replica that matches a query. The ranges
// may also contain other records. Without an index, the only range is q.Within. Spans may be called concurrently.
func (x *Indexer) Spans(t *meta.Topic, partition int32, log Log, q Query) iter.Seq[Span] {
	index := filesOf(log)
	if !Enabled(t) || index.dir == "" || len(q.Terms) == 0 {
		return func(yield func(Span) bool) {
			if q.Within.From < q.Within.Below {
				yield(q.Within)
			}
		}
	}
	return func(yield func(Span) bool) {
		defer x.examineSoon(meta.PartitionKey{Topic: t.ID, Partition: partition})
		index.spans(q, func(name string, err error) {
			x.log.Warn("A file of a key index is damaged, and will be built again",
				"topic", t.Name, "partition", partition, "file", name, "err", err)
		})(yield)
	}
}

// examineSoon makes the next round look for missing files in the index of a replica.
func (x *Indexer) examineSoon(key meta.PartitionKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.searched == nil {
		x.searched = map[meta.PartitionKey]bool{}
	}
	x.searched[key] = true
}

// Run maintains the indexes until ctx ends.
func (x *Indexer) Run(ctx context.Context, node *cluster.Node) {
	for ctx.Err() == nil {
		changed := node.Changed()
		x.follow(node.Image())
		if x.round(ctx, node) {
			continue
		}
		x.builder = builder{limits: x.builder.limits} // free the buffers
		if retry.Sleep(ctx, interval) == nil && len(x.topics) == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}

// follow updates x.topics from the metadata.
func (x *Indexer) follow(img *meta.Image) {
	for _, c := range img.TopicChanges(x.image) {
		known := x.topics[c.ID()]
		switch {
		case c.New == nil:
			delete(x.topics, c.ID())
		case known != nil:
			known.Topic = c.New
		case c.New.Configs[config.KeyIndex] != "": // also if it is false, because it may have changed during a restart
			x.topics[c.ID()] = &indexedTopic{Topic: c.New, replicas: map[int32]*progress{}}
		}
	}
	x.image = img
}

// round gives each local replica of an indexed topic one step. It reports whether any of them needs another.
func (x *Indexer) round(ctx context.Context, node *cluster.Node) (more bool) {
	x.mu.Lock()
	searched := x.searched
	x.searched = nil
	x.mu.Unlock()
	for id, t := range x.topics {
		enabled := Enabled(t.Topic)
		for i := range int32(len(t.Partitions)) {
			p, ok := node.Written(id, i)
			if !ok || ctx.Err() != nil {
				delete(t.replicas, i)
				continue
			}
			index := filesOf(p)
			at := t.replicas[i]
			if at == nil || at.dir != index.dir {
				at = &progress{dir: index.dir}
				t.replicas[i] = at
			}
			at.current = at.current && !searched[meta.PartitionKey{Topic: id, Partition: i}]
			var err error
			switch {
			case index.dir == "":
			case !enabled:
				err = index.removeAll()
			case at.due(p) && !node.DiskFull(node.Self()):
				err = x.update(ctx, p, at)
				more = more || (err == nil && !at.current)
			}
			if err != nil && ctx.Err() == nil && !errors.Is(err, partition.ErrClosed) &&
				!errors.Is(err, fs.ErrNotExist) {
				x.log.Warn("A key index cannot be updated; searches scan the log instead",
					"topic", t.Name, "partition", i, "err", err)
				at.notBefore = time.Now().Add(errorPause)
			}
		}
		if !enabled {
			delete(x.topics, id)
		}
	}
	return more
}

// due reports whether the index of a replica needs a step. It does no I/O.
func (at *progress) due(p *partition.Partition) bool {
	start, end, size := p.LocalStart(), p.HighWatermark(), p.Summary().Size
	switch {
	case time.Now().Before(at.notBefore), end < minRecords && size < minBytes && start == 0:
		return false
	case !at.current:
		return true
	}
	return start != at.start || end-at.end >= minRecords || max(size-at.size, at.size-size) >= minBytes
}

// update runs one step for a replica.
func (x *Indexer) update(ctx context.Context, p *partition.Partition, at *progress) error {
	index := filesOf(p)
	// A step that continues earlier work keeps the old end. Otherwise it would chase a busy log with tiny runs.
	if !at.catchingUp {
		at.end, at.size = p.HighWatermark(), p.Summary().Size
	}
	at.start = p.LocalStart()
	more, err := x.builder.step(ctx, index, at.end)
	at.current, at.catchingUp = err == nil && !more, err == nil && more
	if !at.current || !p.Config().CleanupCompact {
		return err
	}

	// Compaction removes records but does not move the log start, so their entries would stay forever.
	size, err := index.size()
	switch {
	case err != nil:
	case at.rebuiltSize < 0:
		at.rebuiltSize = size
	case size > max(2*at.rebuiltSize, at.size, minBytes):
		at.current, at.rebuiltSize = false, -1
		err = index.removeAll()
	}
	return err
}

// size returns the total size of the usable runs.
func (x files) size() (size int64, err error) {
	runs, _, err := x.list()
	for _, r := range runs {
		info, err := x.fs.Stat(x.path(r.name()))
		if err != nil {
			return 0, err
		}
		size += info.Size()
	}
	return size, err
}

// removeAll deletes the index.
func (x files) removeAll() error {
	runs, names, err := x.list()
	for _, r := range runs {
		names = append(names, r.name())
	}
	for _, name := range names {
		err = errors.Join(err, x.remove(name))
	}
	return err
}
