package segment

import (
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// This file has the changes of the view. The caller holds Log.wmu. A method takes mu itself, unless its comment says
// otherwise or its name begins with note.

// addSegment makes s, whose file is empty, the active segment.
func (v *view) addSegment(s *seg) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.segs = append(v.segs, s)
	v.synced = 0
	v.recent.clear() // the ring holds only entries of the active segment
	v.indexed, v.pending, v.lastRec = s, nil, s.headerSize
	v.checkSegments()
}

// beginSegment sets the first index of the empty active segment, and the size of the header that is about to be
// written.
func (v *view) beginSegment(firstIndex uint64, headerSize int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.active()
	s.firstIndex, s.nextIndex = firstIndex, firstIndex
	s.headerSize = headerSize
}

// publish makes entries visible that were written to the active segment, up to the position end. With Config.Fsync they
// must be durable.
func (v *view) publish(cfg Config, entries []NewEntry, end int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.active()
	pos, now := s.size, v.now()
	v.recent.now = uint32(now.Unix())
	if !cfg.Fsync && v.synced >= pos { // these are the oldest entries that are not durable
		v.flushed = now
	}

	// The first entries of a segment follow its header, and those of a log determine its first index.
	if pos == 0 {
		pos = s.headerSize
	}
	if v.firstIndex == 0 {
		v.firstIndex = entries[0].Index
	}

	// Describe each entry as a reader of its frame would.
	begin := pos
	for i := range entries {
		e := &entries[i]
		f := Entry{Index: e.Index, Term: e.Term, Type: e.Type, BaseOffset: s.nextOffset, NextOffset: s.nextOffset}
		if e.Type == Batch {
			f.Header = e.Data[:record.HeaderSize]
			f.NextOffset += int64(record.Batch(e.Data).LastOffsetDelta()) + 1
			f.Size = len(e.Data)
			if s.firstAppend.IsZero() && s.nextOffset == s.baseOffset {
				s.firstAppend = now
			}
		} else {
			f.Payload = e.Data
			f.Size = reservedSize + len(e.Data)
			if e.Type == Gap { // Log.check has already validated the gap
				_ = parseGapHead(&f, appendReserved(nil, Gap, e.Index, e.Term, f.BaseOffset, e.Data))
			}
		}
		v.noteEmpty(&f)
		v.note(s, f, pos, cfg.IndexIntervalBytes)
		pos += int64(f.Size)
	}

	// Readers need not verify what this process has just written.
	if cfg.Fsync {
		v.synced = end
	}
	s.checked.add(begin, s.size, now)
	v.checkEnd(end)
}

// note adds the entry at position pos to the view. mu must be held, except during recovery.
func (v *view) note(s *seg, e Entry, pos int64, interval int) {
	if e.Type == Gap {
		v.noteGap(s, &e, pos)
		return
	}
	r := v.recent.push(e.Index)
	r.pos, r.baseOffset, r.nextOffset, r.maxTS = pos, e.BaseOffset, e.NextOffset, s.maxTS
	r.term, r.size, r.typ = e.Term, int32(e.Size), e.Type
	if e.Type == Batch {
		copy(r.header[:], e.Header)
		if pos-v.lastRec >= int64(interval) {
			v.noteRec(indexRec{
				pos: pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term, kind: recSparse,
			})
		}
		if ts := batchTime(&e); ts > s.maxTS {
			s.maxTS, s.maxTSOffset = ts, e.BaseOffset
		}
	} else {
		v.noteRec(indexRec{
			pos: pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term,
			kind: recReserved, typ: e.Type,
		})
		v.noteReserved(e.Index, e.Type, e.Payload)
	}
	v.noteTerm(e.Term, e.Index, e.BaseOffset)
	s.size = pos + int64(e.Size)
	s.nextIndex, s.nextOffset = e.Index+1, e.NextOffset
	v.nextIndex, v.nextOffset = s.nextIndex, s.nextOffset
}

// noteGap adds a gap to the view. It clears v.recent, which cannot hold a frame that covers several entries.
func (v *view) noteGap(s *seg, e *Entry, pos int64) {
	v.recent.clear()
	v.noteRec(indexRec{
		pos: pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term, kind: recReserved, typ: Gap,
	})
	v.noteGapRun(e)
	s.size = pos + int64(e.Size)
	s.nextIndex, s.nextOffset = e.Last()+1, e.NextOffset
	v.nextIndex, v.nextOffset = s.nextIndex, s.nextOffset
}

// noteGapRun adds the indexes and terms of a gap. e must include its validated payload.
func (v *view) noteGapRun(e *Entry) {
	for first, last := e.Index, e.Last(); first <= last; {
		n := min(last-first+1, math.MaxUint32)
		v.runs = append(v.runs, run{first: first, n: uint32(n), typ: Gap})
		first += n
	}
	if g, err := ParseGap(*e); err == nil {
		for _, t := range g.Terms {
			v.noteTerm(t.Term, t.Index, t.Offset)
		}
	}
}

// noteRec queues an index record.
func (v *view) noteRec(r indexRec) {
	v.pending = append(v.pending, r)
	v.lastRec = r.pos
}

func (v *view) noteTerm(term, index uint64, offset int64) {
	if n := len(v.terms); n == 0 || v.terms[n-1].term != term {
		v.terms = append(v.terms, termStart{term: term, index: index, offset: offset})
	}
}

func (v *view) noteReserved(index uint64, t Type, payload []byte) {
	if t == Command && v.noCommands.Load() {
		return
	}
	if n := len(v.runs); n > 0 && v.runs[n-1].typ == t && v.runs[n-1].first+uint64(v.runs[n-1].n) == index &&
		v.runs[n-1].n < math.MaxUint32 {
		v.runs[n-1].n++
	} else {
		v.runs = append(v.runs, run{first: index, n: 1, typ: t})
	}
	if t == Configuration {
		v.configs = append(v.configs, configEntry{index: index, payload: append([]byte{}, payload...)})
	}
}

// markSynced records that a sync of the active segment, which began at the given time, has covered it up to pos.
func (v *view) markSynced(pos int64, began time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.synced, v.flushed = pos, began
	v.checkEnd(v.active().size)
}

// markTruncated records that the active segment's file durably ends at pos, as the view has since dropTail.
func (v *view) markTruncated(pos int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.synced = pos
	v.checkEnd(pos)
}

// setIndexing continues the index of s, whose last record is at lastRec, with the given records still to be written. s
// is nil if no index is open.
func (v *view) setIndexing(s *seg, pending []indexRec, lastRec int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.indexed, v.pending, v.lastRec = s, pending, lastRec
}

// markIndexed records that the first n pending records were written to the active segment's index file, which now has
// total records.
func (v *view) markIndexed(n, total int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.pending = append(v.pending[:0], v.pending[n:]...)
	v.active().indexRecs = total
}

// dropTail removes the entries at and after the cursor c from the view. It returns the segments that follow
// c's segment, in order.
func (v *view) dropTail(c cursor) (behind []*seg) {
	v.mu.Lock()
	defer v.mu.Unlock()

	// Cursors that readers have found may now point to other entries.
	v.generation++
	v.hints.clear()

	// The cursor's segment becomes the active one, and ends at the cursor.
	for i, s := range v.segs {
		if s == c.s {
			behind = append(behind, v.segs[i+1:]...)
			clear(v.segs[i+1:])
			v.segs = v.segs[:i+1]
			break
		}
	}
	if len(behind) > 0 {
		v.recent.clear()
	} else {
		v.recent.cut(c.index)
	}
	s := c.s
	s.size, s.nextIndex, s.nextOffset = c.pos, c.index, c.offset
	if s.maxTS != c.maxTS || s.maxTSOffset >= c.offset {
		s.maxTS, s.maxTSOffset = c.maxTS, -1
	}

	// Nothing else may refer to the removed entries.
	v.nextIndex, v.nextOffset = c.index, c.offset
	v.startOffset = min(v.startOffset, c.offset)
	v.cleaned.Offset, v.cleaned.End = min(v.cleaned.Offset, c.offset), min(v.cleaned.End, c.offset)
	for n := len(v.terms); n > 0 && v.terms[n-1].index >= c.index; n-- {
		v.terms = v.terms[:n-1]
	}
	for n := len(v.runs); n > 0 && v.runs[n-1].first+uint64(v.runs[n-1].n) > c.index; n-- {
		if r := &v.runs[n-1]; r.first < c.index {
			r.n = uint32(c.index - r.first)
			break
		}
		v.runs = v.runs[:n-1]
	}
	for n := len(v.configs); n > 0 && v.configs[n-1].index >= c.index; n-- {
		v.configs = v.configs[:n-1]
	}

	v.checkSegments()
	return behind
}

// logStart holds the fields of a view that advanceStart changes.
type logStart struct {
	segs                 []*seg
	terms                []termStart
	runs                 []run
	configs              []configEntry
	startOffset          int64
	firstIndex, prevTerm uint64
}

// advanceStart moves the log start to offset, and removes the first n segments. It returns the previous start.
func (v *view) advanceStart(offset int64, n int) logStart {
	v.mu.Lock()
	defer v.mu.Unlock()
	before := logStart{
		segs: v.segs, terms: v.terms, runs: v.runs, configs: v.configs,
		startOffset: v.startOffset, firstIndex: v.firstIndex, prevTerm: v.prevTerm,
	}
	v.startOffset = offset
	if n > 0 {
		v.dropHead(n)
	}
	v.checkSegments()
	return before
}

// restoreStart undoes advanceStart, which must have been the last change.
func (v *view) restoreStart(to logStart) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.segs, v.terms = to.segs, to.terms
	v.runs, v.configs = to.runs, to.configs
	v.startOffset = to.startOffset
	v.firstIndex, v.prevTerm = to.firstIndex, to.prevTerm
	v.checkSegments()
}

// dropHead removes the first n segments from the view. It replaces the slices, so that restoreStart can
// bring back the old ones. mu must be held.
func (v *view) dropHead(n int) {
	first := v.segs[n]
	v.firstIndex, v.prevTerm = first.firstIndex, first.prevTerm
	v.segs = append([]*seg(nil), v.segs[n:]...)
	k := 0
	for k < len(v.terms)-1 && v.terms[k+1].index <= v.firstIndex {
		k++
	}
	v.terms = append([]termStart(nil), v.terms[k:]...)
	k = 0
	for k < len(v.runs) && v.runs[k].first+uint64(v.runs[k].n) <= v.firstIndex {
		k++
	}
	v.runs = append([]run(nil), v.runs[k:]...)
	k = 0 // the last configuration before the first entry is kept
	for k < len(v.configs)-1 && v.configs[k+1].index < v.firstIndex {
		k++
	}
	v.configs = append([]configEntry(nil), v.configs[k:]...)
}

// reset empties the log, which continues with the given index and offset after an entry of prevTerm.
func (v *view) reset(next uint64, offset int64, prevTerm uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()

	// Readers that still have a cursor must not open a segment's file again, or trust what they have read.
	for _, s := range v.segs {
		s.setGone()
	}
	v.generation++
	v.recent.clear()
	v.hints.clear()

	// Forget the entries.
	v.segs, v.terms = nil, nil
	v.runs, v.configs = nil, nil
	v.indexed, v.pending, v.lastRec = nil, nil, 0
	v.synced = 0
	v.cleaned = Cleaned{}

	v.firstIndex, v.nextIndex = next, next
	v.startOffset, v.nextOffset = offset, offset
	v.prevTerm = prevTerm
}

// replace puts the compacted segment s, which has the given runs, in the place of n segments from position at on.
func (v *view) replace(at, n int, s *seg, runs []run) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.segs = slices.Concat(v.segs[:at], []*seg{s}, v.segs[at+n:])
	v.runs = spliceRuns(v.runs, s.firstIndex, s.nextIndex, runs)
	v.swaps++
	v.hints.clear()
	v.checkSegments()
}

// setCleaned records how far the log is compacted.
func (v *view) setCleaned(c Cleaned) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cleaned = c
}

// dropCaches frees the memory that only speeds up access to recent entries.
func (v *view) dropCaches() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.recent = ring{}
}
