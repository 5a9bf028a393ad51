package fetcher

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

const (
	// scanEvery is how often the Fetcher looks for partitions that this broker has begun or ceased to lead.
	scanEvery = time.Second
	// A topic keeps its link after the promotion. Once that is older than promotionAge, the topic is checked only every
	// lateScanEvery, for a promotion that no leader has finished.
	promotionAge  = 5 * time.Minute
	lateScanEvery = 30 * time.Second
	// retryWriteAfter is the shortest pause after a partition has rejected a write.
	retryWriteAfter = scanEvery / 2
	// finishTime is how long a reversal waits for the consumers of a queue to acknowledge the messages that they have.
	finishTime = 5 * time.Second
)

// Fetcher makes the logs of the partitions that this broker leads follow their links: it closes them, copies records
// into them, and promotes them. It is safe for concurrent use.
type Fetcher struct {
	node    Node
	log     *slog.Logger
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup // all goroutines
	wanted  atomic.Pointer[[]Mirror]
	changed signal
	memory  *memory.Pool
	copied  atomic.Int64

	// Owned by the goroutine that calls scan.
	sources    map[string]*source
	promotedAt map[meta.TopicID]time.Time // when each promoted topic was first seen
	lateScan   time.Time
	scans      uint64

	// mu guards parts, and the mutable state of all parts, streams, sources and lanes. It is never held during I/O.
	mu    sync.Mutex
	parts map[meta.PartitionKey]*part
}

// part is a partition that this broker leads, and that has work to do.
type part struct {
	key   meta.PartitionKey
	topic *meta.Topic       // as of the last scan
	link  config.MirrorLink // under which the work began
	local *partition.Partition
	log   *slog.Logger
	seen  uint64 // the last scan that found the part
	found time.Time

	stream  *stream // nil while nothing is fetched
	writing bool    // a goroutine writes to the partition
	retryAt time.Time

	problem   string
	stopped   bool // the problem will not pass by itself
	current   bool
	sourceEnd int64
	caughtUp  time.Time // when this leader last saw that the source had no records above the committed ones

	gaps gapList // of a queue; empty before its first stream
}

// New starts a Fetcher without mirrors.
func New(o Options) *Fetcher {
	f := &Fetcher{
		node: o.Node, log: cmp.Or(o.Logger, slog.Default()), changed: newSignal(),
		memory:  cmp.Or(o.Memory, memory.NewPool(memory.Unlimited)),
		sources: map[string]*source{}, parts: map[meta.PartitionKey]*part{},
	}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.wanted.Store(new([]Mirror))
	f.wg.Go(f.run)
	return f
}

// Update replaces the mirrors. It does not block. The caller must not change them afterwards.
func (f *Fetcher) Update(mirrors []Mirror) {
	f.wanted.Store(&mirrors)
	f.changed.raise()
}

// Close stops copying, and waits for all goroutines.
func (f *Fetcher) Close() {
	f.cancel()
	f.wg.Wait()
}

// CopiedBytes returns the size of all batches that this Fetcher has stored.
func (f *Fetcher) CopiedBytes() int64 { return f.copied.Load() }

func (f *Fetcher) run() {
	for f.ctx.Err() == nil {
		mirrors := *f.wanted.Load()
		f.scan(mirrors)
		wait := scanEvery
		if len(mirrors) == 0 {
			wait = forever
		}
		f.changed.wait(f.ctx, wait)
	}
}

// scan compares each linked partition with what is being done for it.
func (f *Fetcher) scan(mirrors []Mirror) {
	now := time.Now()
	f.scans++
	late := now.Sub(f.lateScan) >= lateScanEvery
	if late {
		f.lateScan = now
	}
	promotedAt := map[meta.TopicID]time.Time{}
	f.updateSources(mirrors)
	for _, m := range mirrors {
		for _, t := range m.Topics {
			if t.Mirror.Phase.Opens() {
				promotedAt[t.ID] = cmp.Or(f.promotedAt[t.ID], now)
				if !late && now.Sub(promotedAt[t.ID]) > promotionAge {
					continue
				}
			}
			for p := int32(0); int(p) < len(t.Partitions) && f.ctx.Err() == nil; p++ {
				f.settle(t, meta.PartitionKey{Topic: t.ID, Partition: p})
			}
		}
	}
	f.promotedAt = promotedAt
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, pt := range f.parts {
		if pt.seen != f.scans {
			pt.endStream()
			if !pt.writing {
				delete(f.parts, key)
			}
		}
	}
}

// updateSources keeps one source for each mirror that is fetched from.
func (f *Fetcher) updateSources(mirrors []Mirror) {
	old := f.sources
	f.sources = make(map[string]*source, len(old))
	for _, m := range mirrors {
		if m.Paused || m.Connect == nil || !slices.ContainsFunc(m.Topics, fetched) {
			continue
		}
		s := old[m.Name]
		if s != nil && s.mirror.Version == m.Version && s.mirror.ClusterID == m.ClusterID &&
			s.mirror.OwnRetention == m.OwnRetention {
			delete(old, m.Name)
		} else {
			s = f.newSource(m)
		}
		s.throttle.setRate(m.RateBytes)
		f.sources[m.Name] = s
	}
	for _, s := range old {
		s.cancel()
	}
}

func fetched(t *meta.Topic) bool { return t.Mirror.Stopped == "" && t.Mirror.Phase.Copies() }

// settle starts or ends the work for one partition.
func (f *Fetcher) settle(t *meta.Topic, key meta.PartitionKey) {
	var src *source
	if fetched(t) {
		src = f.sources[t.Mirror.Name]
	}
	if f.inProgress(t, key, src) {
		return
	}
	local, _ := f.led(key)
	if local == nil {
		return
	}
	s, generation := local.Mirror().Status(), t.Mirror.Generation
	switch {
	case t.Mirror.Phase.Opens():
		if s.Closed && s.Generation <= generation {
			promote := local.Mirror().PromoteComplete
			if t.MirrorLink().FailedOver {
				promote = local.Mirror().Promote
			}
			f.change(f.partFor(t, key, local), promote)
		}
	// An empty partition may have been closed by an earlier link.
	case t.Mirror.Phase == meta.MirrorClosed, s.Closed && s.End == 0 && s.Generation < generation:
		if s.Generation >= generation {
			break
		}
		if pt := f.partFor(t, key, local); !pt.finishing() {
			f.change(pt, func(ctx context.Context, generation uint64) error {
				return local.Mirror().Adopt(ctx, generation, time.UnixMilli(t.Mirror.Since))
			})
		}
	default:
		pt := f.partFor(t, key, local)
		if src != nil && s.Stopped == "" {
			src.startStream(pt)
		}
	}
}

// finishing reports whether a queue must stay open a little longer for its consumers.
func (pt *part) finishing() bool {
	queue, ok := pt.local.Machine().(interface{ Finishing() bool })
	return ok && time.Since(pt.found) < finishTime && queue.Finishing()
}

// inProgress reports whether the partition needs no new work now. It ends a stream that must not continue. The argument
// src is nil if the partition must not be fetched.
func (f *Fetcher) inProgress(t *meta.Topic, key meta.PartitionKey, src *source) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	pt := f.parts[key]
	if pt == nil {
		return false
	}
	sameLink := pt.link.Generation == t.Mirror.Generation && pt.topic.Mirror.SourceID == t.Mirror.SourceID
	if st := pt.stream; st != nil && !(st.source == src && sameLink && st.copier.Leads()) {
		pt.endStream()
	}
	waits := pt.link == t.MirrorLink() && time.Now().Before(pt.retryAt)
	if pt.stream == nil && !pt.writing && !waits {
		return false
	}
	pt.topic, pt.seen = t, f.scans
	return true
}

// led returns the local replica and its leader epoch, or nil if it is not the serving leader. It wakes nothing.
func (f *Fetcher) led(key meta.PartitionKey) (*partition.Partition, int32) {
	if l, ok := f.node.Leader(key.Topic, key.Partition); !ok || l.Node != f.node.Self() {
		return nil, -1
	}
	if local, ok := f.node.Partition(key.Topic, key.Partition); ok {
		if epoch, leads := local.Leading(); leads {
			return local, epoch
		}
	}
	return nil, -1
}

// partFor returns the part of a partition without work in progress, and keeps it until the next scan.
func (f *Fetcher) partFor(t *meta.Topic, key meta.PartitionKey, local *partition.Partition) *part {
	f.mu.Lock()
	defer f.mu.Unlock()
	pt := f.parts[key]
	if pt == nil || pt.local != local || pt.link.Generation != t.Mirror.Generation {
		log := f.log.With("mirror", t.Mirror.Name, "topic", t.Name, "partition", key.Partition)
		pt = &part{key: key, local: local, log: log, sourceEnd: -1, found: time.Now()}
		f.parts[key] = pt
	}
	pt.topic, pt.link, pt.seen = t, t.MirrorLink(), f.scans
	return pt
}

// change closes or promotes a partition in the background.
func (f *Fetcher) change(pt *part, do func(ctx context.Context, generation uint64) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	pt.writing = true
	generation := pt.link.Generation
	f.wg.Go(func() {
		err := do(f.ctx, generation)
		f.mu.Lock()
		defer f.mu.Unlock()
		pt.writing, pt.problem, pt.stopped = false, "", false
		if err != nil {
			pt.writeFailed(err)
		}
	})
}

// writeFailed ends the stream after the partition has rejected a write. A later scan begins again. mu must be held.
func (pt *part) writeFailed(err error) {
	pt.endStream()
	pt.retryAt = time.Now().Add(retryWriteAfter)
	pt.problem, pt.stopped = "cannot write to the local partition: "+err.Error(), false
	switch {
	case errors.Is(err, partition.ErrHasRecords):
		pt.problem, pt.stopped = "the local partition has records that this mirror has not copied", true
	case errors.Is(err, record.ErrTooLarge):
		pt.problem, pt.stopped = "the source's next batch is larger than the limit of 100 MiB", true
		pt.retryAt = time.Now().Add(time.Minute)
	}
}

// endStream discards what was fetched and not yet submitted. mu must be held.
func (pt *part) endStream() {
	st := pt.stream
	if st == nil {
		return
	}
	pt.stream, pt.current = nil, false
	st.cancel()
	st.moveTo(nil)
	delete(st.source.unplaced, st)
	releaseChunks(st.queue)
	st.queue = nil
}

// Status describes the partitions of a mirror that this broker leads, in the order of Mirror.Topics. It wakes nothing,
// but may have to read the files of sleeping replicas.
func (f *Fetcher) Status(mirror string) []Status {
	var out []Status
	for _, m := range *f.wanted.Load() {
		if m.Name != mirror {
			continue
		}
		for _, t := range m.Topics {
			for p := range int32(len(t.Partitions)) {
				if s, ok := f.status(t, p); ok {
					out = append(out, s)
				}
			}
		}
	}
	return out
}

func (f *Fetcher) status(t *meta.Topic, p int32) (Status, bool) {
	key := meta.PartitionKey{Topic: t.ID, Partition: p}
	local, epoch := f.led(key)
	if local == nil {
		return Status{}, false
	}
	out := Status{Topic: t.ID[:], Partition: p, LeaderEpoch: epoch, Generation: t.Mirror.Generation, SourceEnd: -1}
	// The log is read last, so that End is not older than the state.
	f.mu.Lock()
	if pt := f.parts[key]; pt != nil && pt.local == local && pt.link.Generation == t.Mirror.Generation {
		out.Error, out.Current, out.SourceEnd = pt.problem, pt.current, pt.sourceEnd
		if pt.stopped {
			out.Stopped, out.Error = pt.problem, ""
		}
		out.Gaps = slices.Clone(pt.gaps)
	}
	f.mu.Unlock()
	open := !local.Mirror().Mirrored()
	s := local.Mirror().Status()
	out.Start, out.End = s.Start, s.End
	linked := s.Generation == t.Mirror.Generation
	if linked {
		out.Open, out.MissedTombstones = s.Open, s.IncompleteFrom >= 0
		out.PromotedAt, out.Aborted = s.PromotedAt, s.Aborted
		if t.HasLedger() {
			out.Gaps = gapList(out.Gaps).covering(s.Lost)
		} else if s.Lost.Total > 0 {
			out.Lost = &api.OffsetRange{From: s.Lost.From, To: s.Lost.To}
		}
	}
	switch {
	case t.Mirror.Phase.Opens() && open:
		out.Promoted, out.Current = true, false
		out.Stopped, out.Error = "", ""
	case t.Mirror.Phase.Opens():
		out.Stopped, out.Error, out.Current = "", cmp.Or(out.Stopped, out.Error), false
	case t.Mirror.Phase == meta.MirrorClosed && linked:
		out.Closed, out.Stopped, out.Error = true, "", ""
	case linked && s.Stopped != "":
		out.Stopped, out.Error, out.Current = s.Stopped, "", false
	case t.Mirror.Stopped != "":
		out.Stopped, out.Error, out.Current = t.Mirror.Stopped, "", false
	}
	return out, true
}
