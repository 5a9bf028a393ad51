package partition

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/segment"
)

// This file holds the compaction policy (docs/design/compaction.md). Each replica compacts its own log on its own
// schedule, which is invisible to Raft, to readers and to a replay. Only the removal of tombstones and markers needs
// agreement between replicas, so it is decided by a replicated command (safety rule 20).

// Compactor is the part of a replica that compacts its log.
type Compactor struct {
	*env
	replica interface {
		housekeeper
		AbortedTxns(from, to int64) ([]AbortedTxn, error)
		knownProducers() (ids, batches map[int64]bool)
	}
	checkpoints *checkpointSet
	holds       *holdSet
	store       *logStore
	tier        *Tier

	running iolock.Mutex // serializes compactions

	mu    sync.Mutex // guards purge
	purge purge
}

// Cleaner holds the resources of a compaction.
type Cleaner struct {
	BufferBytes int64   // size of the key map (log.cleaner.dedupe.buffer.size)
	Load        float64 // load factor of the key map (log.cleaner.io.buffer.load.factor)
	// Pace is called with the number of bytes read or written. An error aborts the compaction. It must not block once
	// stop is closed.
	Pace func(n int, stop <-chan struct{}) error
}

// CompactionStatus describes how much of a replica's log needs compaction.
type CompactionStatus struct {
	Clean, Dirty int64 // the sizes in bytes of the compacted and the uncompacted closed segments
	// Due means that the log should be compacted. Overdue means that a segment has stayed uncompacted for longer than
	// max.compaction.lag.ms.
	Due, Overdue bool
	Offset       int64 // the log is compacted up to here
}

// Ratio returns the fraction of bytes that are dirty.
func (d CompactionStatus) Ratio() float64 {
	if d.Dirty == 0 {
		return 0
	}
	return float64(d.Dirty) / float64(d.Clean+d.Dirty)
}

// Cleaned reports what a compaction did.
type Cleaned struct {
	segment.Compacted
	Records, Kept int64 // records examined, and records kept
	Passes        int   // more than one if the keys did not fit into the key map
}

// cleanable is the part of the log that may be compacted. It consists of the closed segments that are older than
// min.compaction.lag.ms and lie below both the last stable offset and the newest durable checkpoint. A restart replays
// the log from that checkpoint.
type cleanable struct {
	CompactionStatus
	index uint64 // the index of the last cleanable entry
	end   int64  // the offset after the last cleanable record
	// last is the last stable offset if the range reaches it, otherwise -1. The record before it is always kept, so
	// that readers can advance to that offset.
	last int64
	was  segment.Cleaned
}

func (co *Compactor) cleanable() cleanable {
	c := co.o.Config()
	r := cleanable{was: co.log.Cleaned(), last: -1}
	r.Offset = r.was.Offset
	if !co.tier.list.Load().empty() {
		return r // a tombstone must outlive the older records of its key in the object store
	}
	now, stable, applied := co.o.Now(), co.replica.LastStableOffset(), co.replica.Applied()
	kept, horizon := co.checkpoints.newest(), co.purgeState().horizon
	limit := min(kept, applied)
	oldest := now.Add(-c.MinCompactionLag).UnixMilli()
	if c.MinCompactionLag > 0 && co.o.ClockTrusted(now) != nil {
		oldest = math.MinInt64 // no segment is old enough
	}
	for _, s := range co.log.Segments() {
		dirty := s.NextOffset > r.was.End
		switch {
		case s.Active || s.LastIndex > limit || s.NextOffset > stable,
			dirty && c.MinCompactionLag > 0 && s.MaxTimestamp > oldest:
			r.judge(c.MinCleanableRatio, horizon)
			return r
		case dirty:
			r.Dirty += s.Size
			r.Overdue = r.Overdue || c.MaxCompactionLag > 0 && now.Sub(s.Created) > c.MaxCompactionLag
		default:
			r.Clean += s.Size
		}
		r.index, r.end = s.LastIndex, s.NextOffset
		r.last = -1
		if s.NextOffset >= stable {
			r.last = s.NextOffset
		}
	}
	r.judge(c.MinCleanableRatio, horizon)
	return r
}

func (r *cleanable) judge(ratio float64, horizon int64) {
	r.Due = !r.short() && (r.Dirty > 0 && (r.Ratio() > ratio || r.Overdue) ||
		r.index > 0 && r.was.Left > 0 && min(horizon, r.was.Offset) > r.was.Horizon)
}

// short reports whether the cleanable range ends below the offset up to which the log is already compacted. That
// happens if a checkpoint was lost. Compacting such a range would lose track of which transaction markers have been
// removed.
func (r *cleanable) short() bool { return r.end < r.was.Offset }

// Status reports whether this replica's log needs compaction. It is zero for a topic that is not compacted.
func (co *Compactor) Status() CompactionStatus {
	if !co.o.Config().CleanupCompact || co.life.failed() != nil || co.life.isClosing() {
		return CompactionStatus{}
	}
	co.replica.captureIdle()
	return co.cleanable().CompactionStatus
}

// CleanedOffset returns the offset below which this replica's log is durably compacted.
func (co *Compactor) CleanedOffset() int64 { return co.log.Cleaned().Offset }

// Roll closes the active segment if it is older than max.compaction.lag.ms. Otherwise an idle partition
// would never be compacted.
func (co *Compactor) Roll() error {
	c := co.o.Config()
	if !c.CleanupCompact || c.MaxCompactionLag <= 0 {
		return nil
	}
	segments := co.log.Segments()
	if len(segments) == 0 {
		return nil
	}
	s := segments[len(segments)-1]
	if s.NextOffset == s.BaseOffset || co.o.Now().Sub(s.Created) <= c.MaxCompactionLag {
		return nil
	}
	defer co.replica.tidy()
	return co.store.roll()
}

// Clean compacts the cleanable part of this replica's log. Appends and reads continue meanwhile, and calls of Clean are
// serialized. A crash, an error from Pace or a concurrent replacement of the log leaves the log valid, and the next
// call repeats the work. Corruption stops the replica.
func (co *Compactor) Clean(c Cleaner) (Cleaned, error) {
	defer co.replica.tidy()
	co.running.Lock()
	defer co.running.Unlock()
	var done Cleaned
	for {
		if err := co.life.failed(); err != nil {
			return done, err
		}
		if co.life.isClosing() {
			return done, ErrClosed
		}
		more, err := co.cleanPass(c, &done)
		if errors.Is(err, segment.ErrMoved) || errors.Is(err, segment.ErrNotFound) || errors.Is(err, ErrOffsetOutOfRange) {
			return done, nil // the log start moved or the log was replaced; the next call retries
		}
		if err != nil || !more {
			return done, co.life.checkWriteError(err)
		}
	}
}

// cleanPass reads as many keys as fit into the key map, and rewrites the log up to that point.
func (co *Compactor) cleanPass(c Cleaner, done *Cleaned) (more bool, err error) {
	generation := co.log.Generation()
	r := co.cleanable()
	if r.index == 0 || r.short() || co.holds.held() {
		return false, nil
	}
	f, err := co.newPass(r, c)
	if err != nil {
		return false, err
	}
	pace := func(n int) error {
		if co.life.isClosing() {
			return ErrClosed
		}
		return c.Pace(n, co.life.closing)
	}
	if err := f.readKeys(pace); err != nil {
		return false, err
	}
	if err := f.readMarkers(); err != nil {
		return false, err
	}
	if err := co.dropCheckpoints(f); err != nil {
		return false, err
	}
	f.walk.reset(f.aborted)
	got, err := co.log.Compact(segment.Compaction{UpTo: f.upTo, Pace: pace, Rewrite: f.rewrite, Obsolete: f.obsolete})
	done.BytesBefore += got.BytesBefore
	done.BytesAfter += got.BytesAfter
	done.SegmentsBefore += got.SegmentsBefore
	done.SegmentsAfter += got.SegmentsAfter
	done.Records += f.records
	done.Kept += f.kept
	done.Passes++
	if err != nil {
		return false, err
	}
	now := segment.Cleaned{Offset: f.offset, End: f.end, Horizon: f.seen, Left: f.left}
	if err := co.log.SetCleaned(now, generation); err != nil {
		return false, err
	}
	co.checkpoints.filesMu.Lock()
	co.checkpoints.prune()
	co.checkpoints.filesMu.Unlock()
	return f.end < r.end, nil
}

func (co *Compactor) newPass(r cleanable, c Cleaner) (*compactionPass, error) {
	f := &compactionPass{
		log: co.log, r: r, start: co.replica.LogStart(), keys: newKeyMap(c.BufferBytes, c.Load),
		lastMarker: map[int64]int64{}, txnLeft: map[int64]bool{}, mustClose: map[int64]bool{},
	}
	// Remove tombstones and markers only from the part that this replica has already compacted. Readers of that part do
	// not need the index of aborted transactions.
	f.horizon = min(co.purgeState().horizon, r.was.Offset)
	f.seen = f.horizon
	f.known, f.remembered = co.replica.knownProducers() // read second, so that they are not older than the horizon
	if co.ownRecords() && co.log.FirstIndex() > 1 {
		f.horizon = 0 // a new replica starts from the state machine's state at the log start, and needs every tombstone
	}
	f.purging = f.horizon > 0
	var err error
	f.aborted, err = co.replica.AbortedTxns(f.start, r.end)
	return f, err
}

// dropCheckpoints ensures that no replay from a checkpoint needs a tombstone or marker that this pass removes. If the
// state machine is built from the records, it deletes the checkpoints inside the compacted range, except the checkpoint
// directly below the log's first entry. It notes the transactions that are open in the remaining checkpoints, because
// their markers must be kept.
func (co *Compactor) dropCheckpoints(f *compactionPass) error {
	if !f.purging {
		return nil
	}
	co.checkpoints.filesMu.Lock()
	defer co.checkpoints.filesMu.Unlock()
	indexes := co.checkpoints.indexes()
	first := co.log.FirstIndex()
	for i, index := range indexes {
		if i == len(indexes)-1 || index > f.upTo {
			break
		}
		if index+1 != first && co.ownRecords() {
			if err := co.checkpoints.remove(index); err != nil {
				return fmt.Errorf("compact: %w", err)
			}
			continue
		}
		c, _, err := readCheckpoint(co.o.FS, co.o.Dir, index, checkpointSuffix)
		if err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		for _, t := range c.txns.open {
			f.openAt = append(f.openAt, openAt{c.next, t.producerID})
		}
	}
	if co.ownRecords() {
		if err := co.o.FS.SyncDir(co.o.Dir); err != nil {
			return fmt.Errorf("compact: remove checkpoints: %w", err)
		}
	}
	return nil
}

// segmentAge returns the age at which a segment is closed. On a compacted topic it is at most max.compaction.lag.ms.
func segmentAge(c config.Topic) time.Duration {
	if c.CleanupCompact && c.MaxCompactionLag > 0 {
		return min(c.SegmentAge, c.MaxCompactionLag)
	}
	return c.SegmentAge
}

// due returns when Clean, Roll or, on the leader, Purge will have work to do.
func (co *Compactor) due(c config.Topic, now time.Time, leads bool) time.Time {
	r := co.cleanable()
	if r.Due {
		return now
	}
	var due earliest
	for _, s := range co.log.Segments() {
		if s.NextOffset == s.BaseOffset || s.NextOffset <= r.was.End {
			continue
		}
		if c.MaxCompactionLag > 0 {
			due.add(s.Created.Add(c.MaxCompactionLag))
		}
		if c.MinCompactionLag > 0 && !s.Active && s.NextOffset > r.end {
			due.add(time.UnixMilli(s.MaxTimestamp).Add(c.MinCompactionLag))
		}
	}
	purge := co.purgeState()
	switch {
	case leads && purge.pending > purge.horizon:
		due.add(time.UnixMilli(purge.at).Add(c.DeleteRetention))
	case leads && r.was.Offset > purge.horizon:
		return now
	}
	return due.Time
}
