package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// This file holds the compaction policy (docs/design/compaction.md). Each replica compacts its own log on its own
// schedule, which is invisible to Raft, to readers and to a replay. Only the removal of tombstones and markers needs
// agreement between replicas, so it is decided by a replicated command (safety rule 20).

// purge is the replicated state that says which tombstones and markers may be removed.
type purge struct {
	horizon int64 // all replicas compacted past this offset at least delete.retention.ms ago
	pending int64 // the next horizon; the field at holds the time (ms) when all replicas had compacted past it
	at      int64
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

func (p *Partition) cleanable() cleanable {
	c := p.o.Config()
	r := cleanable{was: p.log.Cleaned(), last: -1}
	r.Offset = r.was.Offset
	if !p.tier.list.Load().empty() {
		return r // a tombstone must outlive the older records of its key in the object store
	}
	now, stable, applied := p.o.Now(), p.LastStableOffset(), p.applied.Load()
	p.mu.Lock()
	kept, horizon := p.checkpoints.newest(), p.state.purge.horizon
	p.mu.Unlock()
	limit := min(kept, applied)
	oldest := now.Add(-c.MinCompactionLag).UnixMilli()
	if c.MinCompactionLag > 0 && p.o.ClockTrusted(now) != nil {
		oldest = math.MinInt64 // no segment is old enough
	}
	for _, s := range p.log.Segments() {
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

// CompactionStatus reports whether this replica's log needs compaction. It is zero for a topic that is not compacted.
func (p *Partition) CompactionStatus() CompactionStatus {
	if !p.o.Config().CleanupCompact || p.failed() != nil || p.isClosing() {
		return CompactionStatus{}
	}
	p.captureIdle()
	return p.cleanable().CompactionStatus
}

// CleanedOffset returns the offset below which this replica's log is durably compacted.
func (p *Partition) CleanedOffset() int64 { return p.log.Cleaned().Offset }

// RollForCompaction closes the active segment if it is older than max.compaction.lag.ms. Otherwise an idle partition
// would never be compacted.
func (p *Partition) RollForCompaction() error {
	c := p.o.Config()
	if !c.CleanupCompact || c.MaxCompactionLag <= 0 {
		return nil
	}
	segments := p.log.Segments()
	if len(segments) == 0 {
		return nil
	}
	s := segments[len(segments)-1]
	if s.NextOffset == s.BaseOffset || p.o.Now().Sub(s.Created) <= c.MaxCompactionLag {
		return nil
	}
	defer p.tidy()
	return p.roll()
}

// roll closes the active segment.
func (p *Partition) roll() error {
	p.store.mu.Lock()
	defer p.store.mu.Unlock()
	if err := p.failed(); err != nil {
		return err
	}
	if err := p.log.Roll(); err != nil {
		return p.checkWriteError(err)
	}
	return nil
}

// Clean compacts the cleanable part of this replica's log. Appends and reads continue meanwhile, and calls of Clean are
// serialized. A crash, an error from Pace or a concurrent replacement of the log leaves the log valid, and the next
// call repeats the work. Corruption stops the replica.
func (p *Partition) Clean(c Cleaner) (Cleaned, error) {
	defer p.tidy()
	p.cleanMu.Lock()
	defer p.cleanMu.Unlock()
	var done Cleaned
	for {
		if err := p.failed(); err != nil {
			return done, err
		}
		if p.isClosing() {
			return done, ErrClosed
		}
		more, err := p.cleanPass(c, &done)
		if errors.Is(err, segment.ErrMoved) || errors.Is(err, segment.ErrNotFound) || errors.Is(err, ErrOffsetOutOfRange) {
			return done, nil // the log start moved or the log was replaced; the next call retries
		}
		if err != nil || !more {
			return done, p.checkWriteError(err)
		}
	}
}

// cleanPass reads as many keys as fit into the key map, and rewrites the log up to that point.
func (p *Partition) cleanPass(c Cleaner, done *Cleaned) (more bool, err error) {
	generation := p.log.Generation()
	r := p.cleanable()
	if r.index == 0 || r.short() || p.held() {
		return false, nil
	}
	f, err := p.newCompactionPass(r, c)
	if err != nil {
		return false, err
	}
	pace := func(n int) error {
		if p.isClosing() {
			return ErrClosed
		}
		return c.Pace(n, p.life.closing)
	}
	if err := f.readKeys(pace); err != nil {
		return false, err
	}
	if err := f.readMarkers(); err != nil {
		return false, err
	}
	if err := p.dropCheckpoints(f); err != nil {
		return false, err
	}
	f.walk.reset(f.aborted)
	got, err := p.log.Compact(segment.Compaction{UpTo: f.upTo, Pace: pace, Rewrite: f.rewrite, Obsolete: f.obsolete})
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
	if err := p.log.SetCleaned(now, generation); err != nil {
		return false, err
	}
	p.ckptMu.Lock()
	p.prune()
	p.ckptMu.Unlock()
	return f.end < r.end, nil
}

// compactionPass decides which batches and records one pass keeps.
type compactionPass struct {
	p     *Partition
	r     cleanable
	start int64 // the log start
	keys  *keyMap
	// The key map covers the records below the offset in the field end. upTo is the last index of the segment that
	// contains that offset. The field offset is the log's compacted offset after the pass.
	end, offset int64
	upTo        uint64
	// This pass may remove tombstones and markers below the offset horizon. The field seen is the horizon that is saved
	// as examined, even if the pass removed nothing.
	horizon, seen int64
	aborted       []AbortedTxn
	remembered    map[int64]bool // base offsets of the batches that the producer state refers to
	known         map[int64]bool // IDs of the producers in the producer state
	lastMarker    map[int64]int64
	// purging means that this pass may remove tombstones or markers, which a replay from an older checkpoint could
	// need.
	purging bool

	// The following fields carry state from one batch to the next.
	walk          abortedWalk
	openAt        []openAt       // transactions that are open in the remaining checkpoints
	txnLeft       map[int64]bool // producers whose current transaction has a batch that is kept
	mustClose     map[int64]bool // producers whose next marker ends a transaction in openAt
	records, kept int64
	left          int64
	sharesUpTo    uint64 // share group commands up to this index are obsolete
}

// openAt identifies a transaction that is open in a checkpoint. The field next is the checkpoint's next offset.
type openAt struct {
	next, producerID int64
}

// abortedWalk tracks, batch by batch, which producers are inside an aborted transaction.
type abortedWalk struct {
	rest []AbortedTxn // sorted by first offset
	now  map[int64]bool
}

func (w *abortedWalk) reset(all []AbortedTxn) {
	w.rest = slices.Clone(all)
	slices.SortFunc(w.rest, func(a, b AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	w.now = map[int64]bool{}
}

// aborted reports whether b belongs to an aborted transaction. Batches must be passed in log order.
func (w *abortedWalk) aborted(b record.Batch) bool {
	for len(w.rest) > 0 && w.rest[0].FirstOffset <= b.BaseOffset() {
		w.now[w.rest[0].ProducerID] = true
		w.rest = w.rest[1:]
	}
	if b.Control() {
		delete(w.now, b.ProducerID())
		return false
	}
	return b.Transactional() && w.now[b.ProducerID()]
}

func (p *Partition) newCompactionPass(r cleanable, c Cleaner) (*compactionPass, error) {
	f := &compactionPass{
		p: p, r: r, start: p.LogStart(), keys: newKeyMap(c.BufferBytes, c.Load), remembered: map[int64]bool{}, known: map[int64]bool{},
		lastMarker: map[int64]int64{}, txnLeft: map[int64]bool{}, mustClose: map[int64]bool{},
	}
	p.mu.Lock()
	for id, st := range p.state.producers {
		if st.known {
			f.known[id] = true
			for _, b := range st.batches[:st.n] {
				f.remembered[b.offset] = true
			}
		}
	}
	// Remove tombstones and markers only from the part that this replica has already compacted. Readers of that part do
	// not need the index of aborted transactions.
	f.horizon = min(p.state.purge.horizon, r.was.Offset)
	f.seen = f.horizon
	p.mu.Unlock()
	if p.ownRecords() && p.log.FirstIndex() > 1 {
		f.horizon = 0 // a new replica starts from the state machine's state at the log start, and needs every tombstone
	}
	f.purging = f.horizon > 0
	var err error
	f.aborted, err = p.AbortedTxns(f.start, r.end)
	return f, err
}

// anyRecord limits a record only by the decompressed size of its batch. The topic may have accepted larger records
// before compaction was enabled.
var anyRecord = record.Limits{MaxRecordBytes: math.MaxInt32}

var errFull = errors.New("no more keys fit")

// readKeys adds the keys of the dirty part of the log to the key map, until the map is full.
func (f *compactionPass) readKeys(pace func(int) error) error {
	from := max(f.r.was.Offset, f.start)
	f.end, f.offset = f.r.end, f.r.end
	f.walk.reset(f.aborted)
	first := true
	err := f.p.log.Frames(from, f.r.index, pace, func(e segment.Entry, frame []byte) error {
		if e.Type == segment.Command {
			f.noteShares(e.Payload)
		}
		if e.Type != segment.Batch {
			return nil
		}
		b := record.Batch(frame)
		aborted := f.walk.aborted(b)
		if e.NextOffset <= from || b.Control() || aborted {
			return nil
		}
		if !first && !f.keys.room(int(b.Count())) {
			f.end, f.offset = e.BaseOffset, e.BaseOffset
			return errFull
		}
		first = false
		return record.ForEach(b, anyRecord, func(r *record.Record) bool {
			if r.Key != nil {
				f.keys.put(r.Key, r.Offset)
			}
			return true
		})
	})
	full := errors.Is(err, errFull)
	if err != nil && !full {
		return fmt.Errorf("compact: %w", err)
	}
	f.upTo = f.r.index
	if full {
		for _, s := range f.p.log.Segments() {
			if s.LastIndex <= f.r.index && s.BaseOffset < f.end {
				f.upTo = s.LastIndex
			}
		}
	}
	return nil
}

// readMarkers finds the last marker of each producer in the cleanable range.
func (f *compactionPass) readMarkers() error {
	if !f.purging {
		return nil
	}
	return f.p.log.Scan(f.p.log.FirstIndex(), func(e segment.Entry) bool {
		if e.Type == segment.Batch {
			if b := record.Batch(e.Header); b.Control() {
				f.lastMarker[b.ProducerID()] = e.BaseOffset
			}
		}
		return e.NextOffset <= f.r.end && e.Last() < f.r.index
	})
}

// dropCheckpoints ensures that no replay from a checkpoint needs a tombstone or marker that this pass removes. If the
// state machine is built from the records, it deletes the checkpoints inside the compacted range, except the checkpoint
// directly below the log's first entry. It notes the transactions that are open in the remaining checkpoints, because
// their markers must be kept.
func (p *Partition) dropCheckpoints(f *compactionPass) error {
	if !f.purging {
		return nil
	}
	p.ckptMu.Lock()
	defer p.ckptMu.Unlock()
	p.mu.Lock()
	indexes := slices.Sorted(maps.Keys(p.checkpoints.durable))
	p.mu.Unlock()
	first := p.log.FirstIndex()
	for i, index := range indexes {
		if i == len(indexes)-1 || index > f.upTo {
			break
		}
		if index+1 != first && p.ownRecords() {
			p.mu.Lock()
			delete(p.checkpoints.durable, index)
			p.mu.Unlock()
			if err := vfs.Remove(p.o.FS, checkpointPath(p.o.Dir, index, checkpointSuffix)); err != nil {
				return fmt.Errorf("compact: remove checkpoint %d: %w", index, err)
			}
			continue
		}
		c, _, err := readCheckpoint(p.o.FS, p.o.Dir, index, checkpointSuffix)
		if err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		for _, t := range c.txns.open {
			f.openAt = append(f.openAt, openAt{c.next, t.producerID})
		}
	}
	if p.ownRecords() {
		if err := p.o.FS.SyncDir(p.o.Dir); err != nil {
			return fmt.Errorf("compact: remove checkpoints: %w", err)
		}
	}
	return nil
}

// rewrite returns what is kept of one batch, or nil. It is called in log order.
func (f *compactionPass) rewrite(e segment.Entry, frame []byte) ([]byte, error) {
	b := record.Batch(frame)
	for len(f.openAt) > 0 && f.openAt[0].next <= e.BaseOffset {
		f.mustClose[f.openAt[0].producerID] = true
		f.openAt = f.openAt[1:]
	}
	aborted := f.walk.aborted(b)
	var out record.Batch
	var err error
	switch {
	case b.Control():
		return f.marker(b, frame), nil
	case aborted:
		out = f.emptied(b)
	default:
		out, err = f.filter(b)
	}
	if err != nil {
		return nil, fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	if out != nil && b.Transactional() {
		f.txnLeft[b.ProducerID()] = true
	}
	return out, nil
}

// filter removes the records of a batch that a later record with the same key has replaced.
func (f *compactionPass) filter(b record.Batch) (record.Batch, error) {
	if b.Count() == 0 {
		return f.emptied(b), nil
	}
	f.records += int64(b.Count())
	left, n := int64(0), int32(0)
	out, kept, err := record.Filter(b, anyRecord, func(r *record.Record) bool {
		n++
		if n == b.Count() && b.NextOffset() == f.r.last { // the last readable record is always kept
			left++
			return true
		}
		if r.Key == nil || r.Offset < f.keys.last(r.Key) {
			// A record without a key was written before compaction was enabled.
			return false
		}
		if r.Value == nil && r.Offset < f.horizon {
			return false
		}
		if r.Value == nil {
			left++
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	f.kept += int64(kept)
	f.left += left
	if kept == 0 {
		return f.emptied(b), nil
	}
	return out, nil
}

// emptied returns what remains of a batch whose records are all removed, which is usually nil. The header is kept if
// the batch is the last readable one, or if the producer state refers to it, because a replay then needs the header.
func (f *compactionPass) emptied(b record.Batch) record.Batch {
	switch {
	case !f.remembered[b.BaseOffset()] && b.NextOffset() != f.r.last:
		return nil
	case b.Count() == 0:
		return b
	}
	return record.Emptied(b)
}

// marker keeps a control batch if it is above the horizon, if its transaction still has a batch or is open in a
// checkpoint, if it is the last marker of a known producer, or if it is the last readable batch.
func (f *compactionPass) marker(b record.Batch, frame []byte) []byte {
	id := b.ProducerID()
	left, waited := f.txnLeft[id], f.mustClose[id]
	delete(f.txnLeft, id)
	delete(f.mustClose, id)
	last, ok := f.lastMarker[id]
	if b.NextOffset() <= f.horizon && !left && !waited && ok && (!f.known[id] || last != b.BaseOffset()) && b.NextOffset() != f.r.last {
		return nil
	}
	f.left++
	return frame
}

// captureIdle writes the checkpoint for the end of the last closed segment. Normally that checkpoint is written when
// the next entry is applied, but an idle partition gets no next entry.
func (p *Partition) captureIdle() {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	if p.isClosing() {
		return
	}
	p.mu.Lock()
	at := uint64(0)
	if len(p.checkpoints.rolls) > 0 {
		at = p.checkpoints.rolls[0] - 1
	}
	p.mu.Unlock()
	if at == 0 || at > p.Committed() {
		return
	}
	for i := p.applied.Load() + 1; i <= at; i++ { // only entries that Raft never passes to the FSM may be skipped
		if t, _, ok := p.log.Type(i); !ok || t != segment.Noop && t != segment.Barrier {
			return
		}
	}
	p.captureBefore(at+1, true)
}

// segmentAge returns the age at which a segment is closed. On a compacted topic it is at most max.compaction.lag.ms.
func segmentAge(c config.Topic) time.Duration {
	if c.CleanupCompact && c.MaxCompactionLag > 0 {
		return min(c.SegmentAge, c.MaxCompactionLag)
	}
	return c.SegmentAge
}

// dropCompactedAborts removes aborted transactions from the index if compaction has removed their markers. Normally
// readers do not see them, because they lie below the compacted offset. But if the log's state file is lost, the
// compacted offset is unknown while the checkpoint still lists them. A removed marker always leaves a gap frame, so a
// log without gaps is not scanned.
func (p *Partition) dropCompactedAborts() error {
	from := p.log.Cleaned().Offset
	segments := p.log.Segments()
	i := slices.IndexFunc(segments, func(s segment.Segment) bool { return s.NextOffset > from })
	if len(p.state.txns.aborted) == 0 || i < 0 || !p.log.HasGapFrom(segments[i].FirstIndex) {
		return nil
	}
	if !p.log.HasGapFromOffset(max(from, p.state.txns.aborted[0].last)) {
		return nil // the log of a mirror often begins with a gap
	}
	there := map[int64]bool{}
	err := p.log.Scan(segments[i].FirstIndex, func(e segment.Entry) bool {
		if e.Type == segment.Batch && record.Batch(e.Header).Control() {
			there[e.BaseOffset] = true
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("look for markers: %w", err)
	}
	p.state.txns.aborted = slices.DeleteFunc(p.state.txns.aborted, func(a abortedTxn) bool {
		return a.last >= from && !there[a.last]
	})
	return nil
}

// PurgePeers returns the other replicas whose compacted offsets the next Purge needs, or nil if it needs none.
func (p *Partition) PurgePeers() []Replica {
	if _, ok := p.Leading(); !ok || !p.o.Config().CleanupCompact {
		return nil
	}
	p.mu.Lock()
	now := p.state.purge
	p.mu.Unlock()
	if now.pending > now.horizon || p.CleanedOffset() <= now.horizon {
		return nil
	}
	voters, learners := p.members()
	return slices.DeleteFunc(append(voters, learners...), func(r Replica) bool { return r == p.o.Self })
}

// Purge advances the horizon, the offset below which tombstones and markers are removed (safety rule 20). It is called
// periodically on every replica, and acts only on the leader. The function cleaned returns the offset up to which
// another replica is durably compacted.
//
// When all replicas are compacted past an offset, Purge logs that offset. After delete.retention.ms it logs a second
// command, which makes the offset the horizon. A new leader continues from the first command. A replica that joins
// later copies a log that is already compacted past the offset.
func (p *Partition) Purge(ctx context.Context, cleaned func(Replica) (int64, bool)) error {
	c := p.o.Config()
	if _, ok := p.Leading(); !ok || !c.CleanupCompact {
		return nil
	}
	p.mu.Lock()
	now := p.state.purge
	p.mu.Unlock()
	wall := p.o.Now()
	if p.o.ClockTrusted(wall) != nil {
		return nil //nolint:nilerr // the clock monitor logs the error
	}
	var command []byte
	if now.pending > now.horizon {
		if wall.UnixMilli()-now.at < c.DeleteRetention.Milliseconds() {
			return nil
		}
		command = encodePurge(now.pending)
	} else {
		all := int64(math.MaxInt64)
		voters, learners := p.members()
		for _, r := range append(voters, learners...) {
			at, ok := p.CleanedOffset(), true
			if r != p.o.Self {
				at, ok = cleaned(r)
			}
			if !ok {
				return nil
			}
			all = min(all, at)
		}
		if all <= now.horizon || all == math.MaxInt64 {
			return nil
		}
		command = encodeHorizon(all, wall)
	}
	_, err := p.propose(ctx, command)
	if errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
