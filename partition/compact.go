package partition

import (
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

// Compaction of a partition (docs/design/compaction.md). Each replica compacts its own log, when it likes: what is taken out
// changes no answer that Raft, a reader or the replay of the log gives. What does not follow from one log alone, when
// tombstones and markers may go, is a command (safety rule 20).

// purge is how far tombstones and markers may be let go.
type purge struct {
	horizon int64 // below: every replica has compacted past it, and readers had the time to see them
	pending int64 // the next horizon: every replica has compacted past it since at (ms)
	at      int64
}

// Cleaner is what a compaction may use.
type Cleaner struct {
	BufferBytes int64   // for the map of keys (log.cleaner.dedupe.buffer.size)
	Load        float64 // of the map (log.cleaner.io.buffer.load.factor)
	// Pace is called with bytes that were read or written; its error ends the compaction. It must not wait when stop is closed.
	Pace func(n int, stop <-chan struct{}) error
}

// Dirt is what compaction would find in a replica.
type Dirt struct {
	Clean, Dirty int64 // bytes of closed segments: compacted before, and not
	// Due: it should be compacted. Overdue: some of it lay uncompacted for longer than max.compaction.lag.ms.
	Due, Overdue bool
	Offset       int64 // the log is compacted up to here
}

// Ratio of dirty bytes.
func (d Dirt) Ratio() float64 {
	if d.Dirty == 0 {
		return 0
	}
	return float64(d.Dirty) / float64(d.Clean+d.Dirty)
}

// Cleaned says what a compaction did.
type Cleaned struct {
	segment.Compacted
	Records, Kept int64 // looked at and kept
	Passes        int   // more than one when the keys did not fit
}

// cleanable is the part of the log that may be compacted: closed segments below the newest durable checkpoint (a restart
// replays what comes behind it), below the last stable offset, and not younger than min.compaction.lag.ms.
type cleanable struct {
	Dirt
	index uint64 // last entry
	end   int64  // the offset behind
	// last is the end of what may be read, when that is in here: the last record before it stays, so that a reader gets to the
	// end, which may be the last stable offset of an open transaction.
	last int64
	was  segment.Cleaned
}

func (p *Partition) cleanable() cleanable {
	c := p.o.Config()
	r := cleanable{was: p.log.Cleaned(), last: -1}
	r.Offset = r.was.Offset
	now, stable, applied := p.o.Now(), p.LastStableOffset(), p.applied.Load()
	var kept uint64
	p.mu.Lock()
	for i := range p.durable {
		kept = max(kept, i)
	}
	horizon := p.purge.horizon
	p.mu.Unlock()
	limit := min(kept, applied)
	oldest := now.Add(-c.MinCompactionLag).UnixMilli()
	if c.MinCompactionLag > 0 && p.o.ClockTrusted(now) != nil {
		oldest = math.MinInt64 // none is old enough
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

// short: what may be compacted ends before what is. A checkpoint was lost since; a pass would forget which markers have gone.
func (r *cleanable) short() bool { return r.end < r.was.Offset }

// Dirt says whether this replica's log is to be compacted. Zero for a topic that is not compacted.
func (p *Partition) Dirt() Dirt {
	if !p.o.Config().CleanupCompact || p.failed() != nil || p.isClosing() {
		return Dirt{}
	}
	p.captureIdle()
	return p.cleanable().Dirt
}

// CleanedOffset is the offset below which this replica's log is compacted, durably.
func (p *Partition) CleanedOffset() int64 { return p.log.Cleaned().Offset }

// RollForCompaction closes the active segment when its records would otherwise stay uncompacted for longer than
// max.compaction.lag.ms, because nothing is appended.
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
	return p.roll()
}

// roll closes the active segment.
func (p *Partition) roll() error {
	p.storeMu.Lock()
	defer p.storeMu.Unlock()
	if err := p.failed(); err != nil {
		return err
	}
	if err := p.log.Roll(); err != nil {
		return p.unwritten(err)
	}
	return nil
}

// Clean compacts this replica's log as far as it may be. Appends, reads and everything else go on; two calls exclude one
// another. After a crash at any point the log is right and the work is done again. An error of Pace, and one because the log
// was replaced meanwhile, changes nothing for the worse; damage ends the replica.
func (p *Partition) Clean(c Cleaner) (Cleaned, error) {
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
			return done, nil // the log start moved, or the log was replaced: another time
		}
		if err != nil || !more {
			return done, p.unwritten(err)
		}
	}
}

// cleanPass takes in as many keys as fit and rewrites the log up to there.
func (p *Partition) cleanPass(c Cleaner, done *Cleaned) (more bool, err error) {
	generation := p.log.Generation()
	r := p.cleanable()
	if r.index == 0 || r.short() {
		return false, nil
	}
	f, err := p.newFilter(r, c)
	if err != nil {
		return false, err
	}
	pace := func(n int) error {
		if p.isClosing() {
			return ErrClosed
		}
		return c.Pace(n, p.closing)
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

// filter decides about the batches of one pass.
type filter struct {
	p     *Partition
	r     cleanable
	start int64 // of the log
	keys  *keyMap
	// end is how far the keys are known, upTo the last entry of the segment it lies in; offset is how far the log is compacted
	// after the pass.
	end, offset   int64
	upTo          uint64
	horizon, seen int64 // what may go; and the horizon that was looked at
	aborted       []AbortedTxn
	remembered    map[int64]bool // base offsets of the batches that the producers' state names
	known         map[int64]bool // producers in that state
	lastMarker    map[int64]int64
	// purging: something may be let go that a checkpoint below the range could still need.
	purging bool

	// The fields from here on are what the decision about a batch takes from those before it.
	walk          abortedWalk
	openAt        []openAt       // of the checkpoints that stay
	txnLeft       map[int64]bool // producers of whose open transaction a batch stays
	mustClose     map[int64]bool // producers whose next marker a checkpoint waits for
	records, kept int64
	left          int64
	sharesUpTo    uint64 // the commands of share groups up to this index are obsolete
}

// openAt is a transaction that is open in the checkpoint as of offset next.
type openAt struct {
	next, producerID int64
}

// abortedWalk tells, batch after batch, which producers' transactions are aborted.
type abortedWalk struct {
	rest []AbortedTxn // by first offset
	now  map[int64]bool
}

func (w *abortedWalk) reset(all []AbortedTxn) {
	w.rest = slices.Clone(all)
	slices.SortFunc(w.rest, func(a, b AbortedTxn) int {
		if a.FirstOffset != b.FirstOffset {
			return int(min(max(a.FirstOffset-b.FirstOffset, -1), 1))
		}
		return 0
	})
	w.now = map[int64]bool{}
}

// aborted says whether the records of b, which comes behind all that were asked for before, are.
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

func (p *Partition) newFilter(r cleanable, c Cleaner) (*filter, error) {
	f := &filter{
		p: p, r: r, start: p.LogStart(), keys: newKeyMap(c.BufferBytes, c.Load), remembered: map[int64]bool{}, known: map[int64]bool{},
		lastMarker: map[int64]int64{}, txnLeft: map[int64]bool{}, mustClose: map[int64]bool{},
	}
	p.mu.Lock()
	for id, st := range p.producers {
		if st.known {
			f.known[id] = true
			for _, b := range st.batches[:st.n] {
				f.remembered[b.offset] = true
			}
		}
	}
	// What this replica has compacted itself: its index of aborted transactions does without what is below.
	f.horizon = min(p.purge.horizon, r.was.Offset)
	f.seen = f.horizon
	p.mu.Unlock()
	if p.ownRecords() && p.log.FirstIndex() > 1 {
		f.horizon = 0 // a new replica begins with the machine's state below the log start
	}
	f.purging = f.horizon > 0
	var err error
	f.aborted, err = p.AbortedTxns(f.start, r.end)
	return f, err
}

// anyRecord bounds a record by what its batch may expand to alone: the topic may have taken it before it was compacted.
var anyRecord = record.Limits{MaxRecordBytes: math.MaxInt32}

var errFull = errors.New("no more keys fit")

// readKeys takes in the keys behind what is compacted, as many as fit.
func (f *filter) readKeys(pace func(int) error) error {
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

// readMarkers finds the last marker of each producer, of those that may go.
func (f *filter) readMarkers() error {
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

// dropCheckpoints removes the checkpoints inside the range whose state is to be carried on by what is let go: with a state
// machine all but the one below the log start and the newest, which is behind the range. Otherwise those that stay say which
// transactions they hold for open: the markers of these stay.
func (p *Partition) dropCheckpoints(f *filter) error {
	if !f.purging {
		return nil
	}
	p.ckptMu.Lock()
	defer p.ckptMu.Unlock()
	p.mu.Lock()
	indexes := slices.Sorted(maps.Keys(p.durable))
	p.mu.Unlock()
	first := p.log.FirstIndex()
	for i, index := range indexes {
		if i == len(indexes)-1 || index > f.upTo {
			break
		}
		if index+1 != first && p.ownRecords() {
			p.mu.Lock()
			delete(p.durable, index)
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

// rewrite is the decision about one batch; it is called in order.
func (f *filter) rewrite(e segment.Entry, frame []byte) ([]byte, error) {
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

// filter leaves of a batch the records that are the last of their keys.
func (f *filter) filter(b record.Batch) (record.Batch, error) {
	if b.Count() == 0 {
		return f.emptied(b), nil
	}
	f.records += int64(b.Count())
	left, n := int64(0), int32(0)
	out, kept, err := record.Filter(b, anyRecord, func(r *record.Record) bool {
		if n++; n == b.Count() && b.NextOffset() == f.r.last { // readers end here
			left++
			return true
		}
		if r.Key == nil || r.Offset < f.keys.last(r.Key) {
			return false // a record without a key is from before the topic was compacted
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

// emptied is what is left of a batch without its records: nothing, unless the producers' state, which a replay of this log
// must build anew, names it, or readers end there.
func (f *filter) emptied(b record.Batch) record.Batch {
	switch {
	case !f.remembered[b.BaseOffset()] && b.NextOffset() != f.r.last:
		return nil
	case b.Count() == 0:
		return b
	}
	return record.Emptied(b)
}

// marker keeps a control batch while something of its transaction is left, while it is its producer's last, and above the
// horizon.
func (f *filter) marker(b record.Batch, frame []byte) []byte {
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

// captureIdle keeps the state as of the end of the last closed segment when nothing was applied since, which would do it.
func (p *Partition) captureIdle() {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	if p.isClosing() {
		return
	}
	p.mu.Lock()
	at := uint64(0)
	if len(p.rolls) > 0 {
		at = p.rolls[0] - 1
	}
	p.mu.Unlock()
	if at == 0 || at > p.Committed() {
		return
	}
	for i := p.applied.Load() + 1; i <= at; i++ { // what the state never hears of
		if t, _, ok := p.log.Type(i); !ok || t != segment.Noop && t != segment.Barrier {
			return
		}
	}
	p.captureBefore(at+1, true)
}

// segmentAge is after which time a segment is closed: one of a compacted topic in time to be compacted.
func segmentAge(c config.Topic) time.Duration {
	if c.CleanupCompact && c.MaxCompactionLag > 0 {
		return min(c.SegmentAge, c.MaxCompactionLag)
	}
	return c.SegmentAge
}

// forgetGone takes those aborted transactions out of the index whose markers compaction let go. Readers do not see those below
// the offset up to which the log is compacted; but that is forgotten when the state file is lost, at this start or an earlier one,
// and the checkpoint still has them. Where a marker went there is a gap.
func (p *Partition) forgetGone() error {
	from := p.log.Cleaned().Offset
	segments := p.log.Segments()
	i := slices.IndexFunc(segments, func(s segment.Segment) bool { return s.NextOffset > from })
	if len(p.txns.aborted) == 0 || i < 0 || !p.log.GapBehind(segments[i].FirstIndex) {
		return nil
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
	p.txns.aborted = slices.DeleteFunc(p.txns.aborted, func(a abortedTxn) bool { return a.last >= from && !there[a.last] })
	return nil
}

// PurgeAsks lists the other replicas of which Purge will want to know how far they are compacted; nil when it has nothing
// to ask.
func (p *Partition) PurgeAsks() []Replica {
	if _, ok := p.Leading(); !ok || !p.o.Config().CleanupCompact {
		return nil
	}
	p.mu.Lock()
	now := p.purge
	p.mu.Unlock()
	if now.pending > now.horizon || p.CleanedOffset() <= now.horizon {
		return nil
	}
	voters, learners := p.members()
	return slices.DeleteFunc(append(voters, learners...), func(r Replica) bool { return r == p.o.Self })
}

// Purge moves the horizon of tombstones and markers (safety rule 20); called from time to time on every replica, acts on
// the leader. cleaned tells up to which offset a replica of the group is compacted, durably. Once all are past an offset that
// is noted in the log, and after delete.retention.ms a second command lets go what is below. A leader that comes in between
// goes on from there. A replica that joins later is fed by one of these.
func (p *Partition) Purge(ctx context.Context, cleaned func(Replica) (int64, bool)) error {
	c := p.o.Config()
	if _, ok := p.Leading(); !ok || !c.CleanupCompact {
		return nil
	}
	p.mu.Lock()
	now := p.purge
	p.mu.Unlock()
	wall := p.o.Now()
	if p.o.ClockTrusted(wall) != nil {
		return nil //nolint:nilerr // said once, by those who watch the clock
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
		command = encodePurgeMark(all, wall)
	}
	_, err := p.propose(ctx, command)
	if errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
