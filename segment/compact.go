package segment

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"syscall"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// cleanedSuffix marks a file that will replace a segment. It takes effect only once the state file lists its ID.
const cleanedSuffix = ".cleaned"

// Compaction is the policy that Compact applies.
type Compaction struct {
	// UpTo limits the compaction to closed segments that end at or before this index, which must be committed.
	UpTo uint64
	// Rewrite returns what is kept of a batch: the frame itself, nil, or a smaller batch with the same offsets,
	// producer and term. The frame is valid only during the call.
	Rewrite func(e Entry, frame []byte) ([]byte, error)
	// Obsolete reports whether a command is removed. If it is nil, all commands are kept.
	Obsolete func(e Entry) bool
	// Pace is called with the number of bytes read or written since its last call. An error aborts the compaction.
	Pace func(bytes int) error
}

// Compacted reports what Compact did.
type Compacted struct {
	BytesBefore, BytesAfter       int64 // of the segments that were rewritten
	SegmentsBefore, SegmentsAfter int
}

// Cleaned is the durable record of how far the log is compacted. Reset clears it.
type Cleaned struct {
	// Below Offset, each key has only one record. End is the offset that the last pass reached. The records between
	// Offset and End must be compacted again.
	Offset, End int64
	// The last pass removed tombstones and markers below Horizon. Left is the number of tombstones and markers that
	// remain.
	Horizon, Left int64
}

// ErrMoved means that the segments changed during an operation. It is harmless, and the caller may retry.
var ErrMoved = errors.New("segment: the log has changed under a compaction")

// SetCleaned durably records how far the log is compacted. The caller passes the value that Generation returned before
// the compaction. If that value has changed, SetCleaned fails with ErrMoved.
func (l *Log) SetCleaned(c Cleaned, generation uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if generation != l.view.Generation() {
		return ErrMoved
	}
	st := l.view.stateAt(l.view.durableEnd())
	st.cleaned = c
	if err := l.state.save(st); err != nil {
		return err // the file has the old or the new value, and either is safe
	}
	l.view.setCleaned(c)
	return nil
}

// Compact rewrites closed segments in order. Removed batches and obsolete commands become gap frames, which also absorb
// adjacent entries of the types Noop, Barrier and Void. Configurations are kept. Adjacent segments that total at most
// Config.SegmentBytes are merged. As in Kafka, the sizes before the compaction decide this, so segments that shrink are
// merged by the next call. Appends and reads continue meanwhile, and existing ranges stay valid.
//
// Each new file is written and synced next to the old file. The state file is then replaced atomically to list the new
// file. Only after that is the new file renamed, and the merged segments are deleted. A crash before the state file
// changes only leaves an unused file. After a later crash, the next Open finishes the work. An I/O error after the
// state file changes fails the log (ErrFailed), including reads. An invalid frame gives ErrCorrupt, so corruption is
// never copied.
func (l *Log) Compact(c Compaction) (Compacted, error) {
	l.compacting.Lock()
	defer l.compacting.Unlock()
	var done Compacted
	todo := l.view.closedUpTo(c.UpTo)
	limit := l.config().SegmentBytes
	for len(todo) > 0 {
		n, size := 1, todo[0].size
		for n < len(todo) && size+todo[n].size <= limit {
			size += todo[n].size
			n++
		}
		if err := l.compactGroup(todo[:n], c, &done); err != nil {
			return done, fmt.Errorf("segment: compact %s: %w", todo[0].logPath(), err)
		}
		todo = todo[n:]
	}
	return done, nil
}

// compactGroup rewrites adjacent segments into one.
func (l *Log) compactGroup(group []*seg, c Compaction, done *Compacted) (err error) {
	w, err := l.newRewriter(group[0])
	if err != nil {
		return err
	}
	w.changed = len(group) > 1
	defer func() {
		w.close(err != nil || !w.changed)
	}()
	before := int64(0)
	for _, s := range group {
		if err := w.copy(s, c); err != nil {
			return err
		}
		before += s.size
	}
	if !w.changed {
		return nil
	}
	if err := w.finish(group[len(group)-1]); err != nil {
		return err
	}
	if err := c.Pace(int(w.pos)); err != nil {
		return err
	}
	if err := l.swap(group, w); err != nil {
		return err
	}
	done.BytesBefore += before
	done.BytesAfter += w.pos
	done.SegmentsBefore += len(group)
	done.SegmentsAfter++
	return nil
}

// frameReader reads whole frames sequentially.
type frameReader struct {
	f     vfs.File
	end   int64
	start int64
	have  []byte
	buf   []byte
}

const readStep = 1 << 20

// view returns n bytes at pos, valid until the next call.
func (r *frameReader) view(pos int64, n int) ([]byte, error) {
	if off := pos - r.start; off >= 0 && off+int64(n) <= int64(len(r.have)) {
		return r.have[off : off+int64(n)], nil
	}
	if pos+int64(n) > r.end {
		return nil, fmt.Errorf("%w: %w", errBadFrame, errShort)
	}
	if n > len(r.buf) || len(r.buf) > 4*readStep && n <= readStep {
		r.buf = make([]byte, max(int64(n), min(readStep, r.end-pos)))
	}
	k, err := r.f.ReadAt(r.buf[:min(int64(len(r.buf)), r.end-pos)], pos)
	if k < n {
		if errors.Is(err, io.EOF) {
			err = errShort
		}
		if errors.Is(err, syscall.EIO) { // a bad sector counts as corruption, unlike a failed write
			err = fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		return nil, fmt.Errorf("read at %d: %w", pos, err)
	}
	r.start, r.have = pos, r.buf[:k]
	return r.have[:n], nil
}

// frames verifies each frame of s and calls f with it. The frame and the entry's slices are valid only during the call.
func (l *Log) frames(s *seg, from cursor, pace func(int) error, f func(e Entry, frame []byte) error) error {
	file, err := s.pin(l.o.FS)
	if err != nil {
		return err
	}
	defer s.unpin()
	end, _ := l.view.endOf(s)
	r := frameReader{f: file, end: end.pos}
	paced := from.pos
	for c := from; c.pos < end.pos; {
		b, err := r.view(c.pos, int(min(record.HeaderSize, end.pos-c.pos)))
		if err != nil {
			return err
		}
		e, err := parseHead(b)
		if err == nil {
			err = c.accepts(&e, end.pos)
		}
		if err != nil {
			return fmt.Errorf("%w: position %d of segment %d: %w", ErrCorrupt, c.pos, s.baseOffset, err)
		}
		frame, err := r.view(c.pos, e.Size)
		if err != nil {
			return err
		}
		if !checksumOK(frame, e.Type) {
			return fmt.Errorf("%w: position %d of segment %d: CRC", ErrCorrupt, c.pos, s.baseOffset)
		}
		e.Index = c.index
		if err := l.checkPosition(e, c); err != nil {
			return asCorrupt(err)
		}
		if e.Type == Batch {
			e.Header = frame[:record.HeaderSize:record.HeaderSize]
		} else {
			e.Payload = frame[reservedSize:]
		}
		if err := f(e, frame); err != nil {
			return err
		}
		c.pos, c.index, c.offset = c.pos+int64(e.Size), e.Last()+1, e.NextOffset
		if c.pos-paced >= scrubStep || c.pos >= end.pos {
			if err := pace(int(c.pos - paced)); err != nil {
				return err
			}
			paced = c.pos
		}
	}
	return nil
}

// Frames calls f with each verified frame of the closed segments. It begins with the segment that contains the given
// offset, and ends with the last segment that ends at or before index upTo. The frame and the entry's slices are valid
// only during the call. Frames must not run concurrently with Compact. ErrNotFound or ErrMoved means that the log start
// has moved.
func (l *Log) Frames(from int64, upTo uint64, pace func(bytes int) error, f func(e Entry, frame []byte) error) error {
	for _, s := range l.view.closedUpTo(upTo) {
		if s.nextOffset <= from && s.nextOffset > s.baseOffset {
			continue
		}
		if err := l.frames(s, s.begin(), pace, f); err != nil {
			return err
		}
	}
	return nil
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// rewriter writes one new segment.
type rewriter struct {
	l    *Log
	path string
	f    vfs.File
	info segInfo
	pos  int64 // the end of the file, including buf
	buf  []byte
	recs []indexRec
	runs []run
	// The field gap covers the entries removed since the last kept frame. If it covers only one frame, which is not a
	// batch or a command, the fields alone and aloneE hold that frame so that it can be copied unchanged.
	gap      GapInfo
	alone    []byte
	aloneE   Entry
	changed  bool
	interval int64
	lastRec  int64
}

func (l *Log) newRewriter(first *seg) (*rewriter, error) {
	w := &rewriter{l: l, path: first.logPath() + cleanedSuffix, interval: int64(l.config().IndexIntervalBytes)}
	w.info = segInfo{
		baseOffset: first.baseOffset, firstIndex: first.firstIndex, prevTerm: first.prevTerm, id: rand.Uint64(), nextOffset: first.baseOffset,
		nextIndex: first.firstIndex, maxTS: -1, maxTSOffset: -1,
	}
	f, err := l.o.FS.OpenFile(w.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, err
	}
	w.f = f
	w.info.headerSize = int64(len(w.header()))
	w.pos, w.lastRec = w.info.headerSize, w.info.headerSize
	w.buf = append(w.buf, w.header()...)
	return w, nil
}

func (w *rewriter) header() []byte {
	return fileHeader{
		baseOffset: w.info.baseOffset, firstIndex: w.info.firstIndex, prevTerm: w.info.prevTerm, id: w.info.id,
		created: w.info.created, boot: w.l.o.BootID,
	}.append(nil)
}

func (w *rewriter) close(remove bool) {
	_ = w.f.Close() // the file is either synced or discarded
	if remove {
		if _, err := w.l.o.FS.Stat(w.path); err == nil && !w.l.swapped(w.info.id) {
			_ = w.l.o.FS.Remove(w.path) // Open removes it if this fails
		}
	}
}

func (w *rewriter) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	if _, err := w.f.WriteAt(w.buf, w.pos-int64(len(w.buf))); err != nil {
		return err
	}
	w.buf = w.buf[:0]
	return nil
}

// copy writes the kept entries of a segment.
func (w *rewriter) copy(s *seg, c Compaction) error {
	return w.l.frames(s, s.begin(), c.Pace, func(e Entry, frame []byte) error {
		switch e.Type {
		case Batch:
			out, err := c.Rewrite(e, frame)
			if err != nil {
				return err
			}
			if out == nil {
				w.changed = true
				return w.drop(e, nil)
			}
			if len(out) != len(frame) || &out[0] != &frame[0] {
				w.changed = true
				if err := sameShape(out, frame); err != nil {
					return err
				}
				e.Size = len(out)
				e.Header = out[:record.HeaderSize:record.HeaderSize]
			}
			return w.put(e, out)
		case Command:
			if c.Obsolete != nil && c.Obsolete(e) {
				w.changed = true
				return w.drop(e, nil)
			}
			return w.put(e, frame)
		case Configuration:
			return w.put(e, frame)
		default:
			return w.drop(e, frame)
		}
	})
}

// sameShape checks that the result of Rewrite still represents the same entry.
func sameShape(out, frame []byte) error {
	a, b := record.Batch(out), record.Batch(frame)
	if len(out) < record.HeaderSize || a.Size() != len(out) || a.BaseOffset() != b.BaseOffset() || a.LastOffsetDelta() != b.LastOffsetDelta() ||
		a.LeaderEpoch() != b.LeaderEpoch() || a.ProducerID() != b.ProducerID() || a.ProducerEpoch() != b.ProducerEpoch() ||
		a.BaseSequence() != b.BaseSequence() || a.Magic() != 2 || !a.CRCValid() {
		return fmt.Errorf("%w: the rewritten batch at offset %d does not match the original",
			ErrInvalid, b.BaseOffset())
	}
	return nil
}

// drop adds an entry to the current gap. If the argument frame is not nil and no other entry joins the gap, that frame
// is written unchanged instead of a gap frame.
func (w *rewriter) drop(e Entry, frame []byte) error {
	g, err := gapOf(&e)
	if err != nil {
		return err
	}
	w.alone = w.alone[:0]
	if len(w.gap.Terms) == 0 && frame != nil {
		w.alone, w.aloneE = append(w.alone, frame...), e
		w.aloneE.Payload = nil
	}
	w.gap.join(&g)
	return nil
}

// endGap writes the current gap, if there is one.
func (w *rewriter) endGap() error {
	switch {
	case len(w.gap.Terms) == 0:
		return nil
	case len(w.alone) > 0:
		w.write(w.aloneE, w.alone)
	default:
		w.changed = true
		g := &w.gap
		frame := appendReserved(nil, Gap, g.First, g.Terms[0].Term, g.BaseOffset, g.Payload())
		e, _, err := ParseFrame(frame)
		if err != nil {
			return err
		}
		w.write(e, frame)
	}
	w.gap, w.alone = GapInfo{}, w.alone[:0]
	return nil
}

func (w *rewriter) put(e Entry, frame []byte) error {
	if err := w.endGap(); err != nil {
		return err
	}
	w.write(e, frame)
	if len(w.buf) >= readStep {
		return w.flush()
	}
	return nil
}

// write appends a frame to the new segment.
func (w *rewriter) write(e Entry, frame []byte) {
	w.l.view.noteEmpty(&e)
	s := &w.info
	rec := indexRec{pos: w.pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term, kind: recSparse}
	if e.Type != Batch {
		rec.kind, rec.typ = recReserved, e.Type
		for first, last := e.Index, e.Last(); first <= last && !(e.Type == Command && w.l.view.omitsCommands()); {
			n := min(last-first+1, math.MaxUint32)
			w.runs = append(w.runs, run{first: first, n: uint32(n), typ: e.Type})
			first += n
		}
	}
	if e.Type != Batch || w.pos-w.lastRec >= w.interval {
		w.recs = append(w.recs, rec)
		w.lastRec = w.pos
	}
	if ts := batchTime(&e); ts > s.maxTS {
		s.maxTS, s.maxTSOffset = ts, e.BaseOffset
	}
	w.buf = append(w.buf, frame...)
	w.pos += int64(len(frame))
}

// finish completes the new file, and makes it and its directory entry durable. The argument is the last of the segments
// that were merged into the file.
func (w *rewriter) finish(last *seg) error {
	if err := w.endGap(); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	s := &w.info
	s.created, s.nextIndex, s.nextOffset, s.size = last.created, last.nextIndex, last.nextOffset, w.pos
	if _, err := w.f.WriteAt(w.header(), 0); err != nil {
		return err
	}
	if err := w.f.Truncate(w.pos); err != nil {
		return err
	}
	if err := w.f.Sync(); err != nil {
		return err
	}
	if err := w.l.o.FS.SyncDir(w.l.o.Dir); err != nil {
		return err
	}
	term, _ := w.l.Term(s.nextIndex - 1)
	w.recs = append(w.recs, indexRec{
		pos: w.pos, index: s.nextIndex, offset: s.nextOffset, maxTS: s.maxTS, term: term, kind: recDurable,
	})
	s.indexRecs = len(w.recs)
	return nil
}

// swap durably replaces the old segments with the new segment. After an error the log has either all of the old
// segments or the new segment.
func (l *Log) swap(old []*seg, w *rewriter) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	at := l.view.position(old)
	if at < 0 {
		return ErrMoved
	}
	n := &seg{dir: l.o.Dir, segInfo: w.info}
	st := l.view.stateAt(l.view.durableEnd())
	st.segs = append(append(append([]segInfo(nil), st.segs[:at]...), n.segInfo), st.segs[at+len(old):]...)
	st.runs = spliceRuns(st.runs, n.firstIndex, n.nextIndex, w.runs)
	// Keep the old files open, so that a concurrent reader does not open the new file under the old name.
	for _, s := range old {
		if _, err := s.pin(l.o.FS); err != nil {
			return err
		}
		defer s.unpin()
	}
	if err := l.state.save(st); err != nil {
		if now, _, rerr := l.state.read(); isFull(err) && rerr == nil && (now == nil || !now.names(n.id)) {
			return err // the old state file is intact
		}
		return l.fail("compact", err)
	}
	for _, s := range old {
		s.rebuild.Lock()
		s.setGone()
		s.rebuild.Unlock()
	}
	if err := l.renameCleaned(old[0].baseOffset); err != nil {
		return l.fail("compact", err)
	}
	for _, s := range old[1:] {
		for _, name := range []string{s.indexPath(), s.logPath()} {
			if err := vfs.Remove(l.o.FS, name); err != nil { // the next Open deletes any leftovers
				l.o.Logger.Warn("segment not deleted", "path", name, "error", err)
			}
		}
	}
	if err := vfs.WriteFile(l.o.FS, l.o.Dir, n.indexPath(), encodeIndex(n.id, w.recs)); err != nil {
		l.o.Logger.Warn("index not written", "path", n.indexPath(), "error", err)
	}
	now := l.o.Now()
	n.checked.add(n.headerSize, n.size, now)
	l.view.replace(at, len(old), n, w.runs)
	return nil
}

// swapped reports whether the segment with this ID may be part of the log, in which case its file must not be removed.
func (l *Log) swapped(id uint64) bool {
	if l.failedNow() {
		return true // only the next Open can tell whether the swap took effect
	}
	return l.view.hasSegment(id)
}

func (l *Log) failedNow() bool {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	return l.failed != nil
}

// names reports whether the state lists the segment with this ID.
func (s *state) names(id uint64) bool {
	return slices.ContainsFunc(s.segs, func(i segInfo) bool { return i.id == id })
}

// mergedAway reports whether the base offset lies inside a segment that the state lists.
func (s *state) mergedAway(base int64) bool {
	i := sort.Search(len(s.segs), func(i int) bool { return s.segs[i].baseOffset >= base })
	return i > 0 && base < s.segs[i-1].nextOffset
}

// renameCleaned durably renames the compacted file of the segment with this base offset to the segment's name.
func (e *env) renameCleaned(base int64) error {
	s := &seg{dir: e.o.Dir, baseOffset: base}
	if err := e.o.FS.Rename(s.logPath()+cleanedSuffix, s.logPath()); err != nil {
		return err
	}
	return e.o.FS.SyncDir(e.o.Dir)
}

// spliceRuns replaces the runs in the index range [first, next) by the given runs. A run that crosses a bound of the
// range is cut there.
func spliceRuns(runs []run, first, next uint64, with []run) []run {
	var out []run
	put := func(r run, from, to uint64) {
		from, to = max(from, r.first), min(to, r.first+uint64(r.n))
		if from < to {
			out = append(out, run{first: from, n: uint32(to - from), typ: r.typ})
		}
	}
	for _, r := range runs {
		put(r, 0, first)
	}
	out = append(out, with...)
	for _, r := range runs {
		put(r, next, math.MaxUint64)
	}
	return out
}
