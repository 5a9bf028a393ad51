package segment

import (
	"slices"
	"sort"
)

// This file has the steps of a read that need the view. Any goroutine may call them. Each takes mu once, so the view
// may have changed when the caller uses the result (see Log.withRetry).

// layoutVersion returns a number that changes when a truncation, reset or compaction may have invalidated cursors. mu
// must be held.
func (v *view) layoutVersion() uint64 { return v.generation + v.swaps }

// layout returns the layoutVersion.
func (v *view) layout() uint64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.layoutVersion()
}

// hint remembers where a reader stopped, unless the layout has changed since version gen.
func (v *view) hint(at cursor, gen uint64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if gen == v.layoutVersion() {
		v.hints.add(at)
	}
}

// segments returns a copy of the list of segments.
func (v *view) segments() []*seg {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return slices.Clone(v.segs)
}

// closedUpTo returns the closed segments that end at or before index upTo.
func (v *view) closedUpTo(upTo uint64) []*seg {
	v.mu.RLock()
	defer v.mu.RUnlock()
	var out []*seg
	for _, s := range v.segs[:max(len(v.segs), 1)-1] {
		if s.nextIndex-1 > upTo {
			break
		}
		out = append(out, s)
	}
	return out
}

// hasSegment reports whether the log has a segment with this ID.
func (v *view) hasSegment(id uint64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return slices.ContainsFunc(v.segs, func(s *seg) bool { return s.id == id })
}

// endOf returns the cursor after the last frame of s, and whether s is the active segment.
func (v *view) endOf(s *seg) (end cursor, active bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return s.end(), s == v.active()
}

// boundsOf returns the cursors before the first frame of s and after the last.
func (v *view) boundsOf(s *seg) (begin, end cursor) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return s.begin(), s.end()
}

// syncedEnd returns the active segment, which may be nil, and the position up to which it is durable.
func (v *view) syncedEnd() (*seg, int64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.active(), v.synced
}

// onDiskUpTo returns the active segment, and how much of it up to the end of a recent entry is synced in its own file.
// The position is 0 if the entry is not recent.
func (v *view) onDiskUpTo(index uint64) (s *seg, end int64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	s = v.active()
	if r := v.recent.get(index); r != nil {
		end = min(r.pos+int64(r.size), s.onDisk.Load())
	}
	return s, end
}

// endsBefore reports whether the log has no entry from index on.
func (v *view) endsBefore(index uint64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return index >= v.nextIndex
}

// sizeAfter returns the size in bytes of the log from c on.
func (v *view) sizeAfter(c cursor) int64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	n := max(0, c.s.size-c.pos)
	for _, s := range v.segs {
		if s.firstIndex > c.s.firstIndex {
			n += s.size
		}
	}
	return n
}

// recentEntry returns a copy of a recent entry, unless it has a payload, which only the file has.
func (v *view) recentEntry(index uint64) (Entry, bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	r := v.recent.get(index)
	if r == nil || (r.typ != Batch && r.size != reservedSize) {
		return Entry{}, false
	}

	e := Entry{
		Index: index, Term: r.term, Type: r.typ, BaseOffset: r.baseOffset, NextOffset: r.nextOffset, Size: int(r.size),
	}
	if r.typ == Batch {
		e.Header = append([]byte(nil), r.header[:]...)
	} else {
		e.Payload = []byte{}
	}
	return e, true
}

// segmentFor returns the last segment for which the predicate is true, and the cursor at its end. It returns nil if
// there is no such segment. mu must be held.
func (v *view) segmentFor(starts func(*seg) bool) (s *seg, end cursor) {
	i := sort.Search(len(v.segs), func(i int) bool { return !starts(v.segs[i]) })
	if i == 0 {
		return nil, cursor{}
	}
	s = v.segs[i-1]
	end = s.end()
	end.pos = max(end.pos, s.headerSize) // a new file gets its header with its first entry
	return s, end
}

// findIndex returns the cursor at an entry, if that is known without I/O (exact). Otherwise it returns the end of the
// segment in which to search. The cursor has no segment if the index is neither in the log nor directly after its end.
func (v *view) findIndex(index uint64) (c cursor, exact bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if v.firstIndex == 0 || index < v.firstIndex || index > v.nextIndex {
		return cursor{}, false
	}
	if r := v.recent.get(index); r != nil {
		return r.cursor(v.active(), index), true
	}

	// An older entry is known only if a reader has stopped at it.
	s, end := v.segmentFor(func(s *seg) bool { return s.firstIndex <= index })
	if s == nil {
		return cursor{}, false
	}
	if h, ok := v.hints.find(func(h cursor) bool { return h.index == index && h.s == s }); ok {
		return h, true
	}
	return end, end.index == index
}

// findOffset is findIndex for the batch that contains offset. In a log without segments, the exact cursor has no
// segment. The result inLog is false if the offset is below the log start or beyond the end.
func (v *view) findOffset(offset int64) (c cursor, exact, inLog bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if offset < v.startOffset || offset > v.nextOffset {
		return cursor{}, false, false
	}
	if c := v.recent.floorOffset(v.active(), offset); c.s != nil {
		return c, true, true
	}

	// An older batch is known only if a reader has stopped at it.
	s, end := v.segmentFor(func(s *seg) bool { return s.baseOffset <= offset })
	if s == nil {
		return cursor{}, true, true
	}
	if h, ok := v.hints.find(func(h cursor) bool { return h.offset == offset && h.s == s }); ok {
		return h, true, true
	}
	return end, end.offset <= offset, true
}

// floorPending is Log.floor for the index records that are still in memory. If none of them qualifies, the cursor has
// no segment, and the other results are those of indexRecords.
func (v *view) floorPending(s *seg, before func(indexRec) bool) (c cursor, inFile int, active bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if s == v.indexed {
		p := v.pending
		if i := sort.Search(len(p), func(i int) bool { return !before(p[i]) }); i > 0 {
			c = p[i-1].cursor(s)
		}
	}
	return c, s.indexRecs, s == v.active()
}

// indexRecords returns the number of records in the index file of s, and whether s is the active segment.
func (v *view) indexRecords(s *seg) (inFile int, active bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return s.indexRecs, s == v.active()
}

// setIndexRecords records the number of records in the index file of s.
func (v *view) setIndexRecords(s *seg, inFile int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s.indexRecs = inFile
}

// finalMark returns the record that ends the index of s once it is closed, and whether s is still active.
func (v *view) finalMark(s *seg) (mark indexRec, active bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	end := s.end()
	term, _ := v.term(end.index - 1)
	mark = indexRec{pos: end.pos, index: end.index, offset: end.offset, maxTS: end.maxTS, term: term, kind: recDurable}
	return mark, s == v.active()
}

// searchStep says how a search continues from a cursor.
type searchStep uint8

const (
	stepDone   searchStep = iota
	stepAgain             // repeat the call with the cursor
	stepLocate            // only the cursor's index is set; locate that entry, and repeat the call with its cursor
)

// towardBatches is one step of Log.nextBatches. With stepDone, the other results are those of nextBatches.
func (v *view) towardBatches(c cursor) (to cursor, last uint64, next searchStep) {
	v.mu.RLock()
	defer v.mu.RUnlock()

	// At the end of a segment, continue in the segment that has the next entry.
	end := c.s.end()
	if c.index >= end.index {
		s, its := v.segmentFor(func(s *seg) bool { return s.firstIndex <= c.index })
		switch {
		case s == nil || c.index >= its.index:
			return cursor{}, 0, stepDone
		case s.firstIndex == c.index:
			return s.begin(), 0, stepAgain
		default: // compaction has merged this segment with the next
			return cursor{index: c.index}, 0, stepLocate
		}
	}

	// The batches extend to the next run of other frames, or to the end of the segment.
	i := sort.Search(len(v.runs), func(i int) bool { return v.runs[i].first+uint64(v.runs[i].n) > c.index })
	if i == len(v.runs) {
		return c, end.index - 1, stepDone
	}
	r := v.runs[i]
	if r.first > c.index {
		return c, min(end.index, r.first) - 1, stepDone
	}

	// The cursor is within a run, which is skipped.
	after := r.first + uint64(r.n)
	if after >= end.index {
		return end, 0, stepAgain
	}
	return cursor{index: after}, 0, stepLocate
}

// reachInMemory returns the result of Log.reach if that is known without I/O (found), and the end of c's segment.
func (v *view) reachInMemory(c cursor, b readBound, minOne bool) (to, end cursor, found bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	end = c.s.end()
	if b.within(end.index, end.offset, end.pos) {
		return end, end, true
	}

	// Find the first recent entry that does not fit.
	r := &v.recent
	if c.s != v.active() {
		return cursor{}, end, false
	}
	i := sort.Search(r.n, func(i int) bool {
		e := r.at(i)
		return !b.within(r.first+uint64(i)+1, e.nextOffset, e.pos+int64(e.size))
	})
	if i == r.n {
		return cursor{}, end, false
	}

	// The read ends before that entry, unless it is the first one, and only too large.
	e, index := r.at(i), r.first+uint64(i)
	if e.pos == c.pos && minOne && e.nextOffset <= b.limit && index <= b.last {
		if i+1 < r.n {
			return r.at(i+1).cursor(c.s, index+1), end, true
		}
		return end, end, true
	}
	if e.pos >= c.pos && b.within(index, e.baseOffset, e.pos) {
		return e.cursor(c.s, index), end, true
	}
	return cursor{}, end, false
}

// visitRecent is Log.visit if the entry at c is recent. Otherwise it returns only the position at which c's segment
// ends. It calls f under mu.
func (v *view) visitRecent(c cursor, f func(*head) bool) (to cursor, end int64, recent bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	r := &v.recent
	if c.s != v.active() || r.get(c.index) == nil {
		return cursor{}, c.s.size, false
	}

	for i := int(c.index - r.first); i < r.n; i++ {
		e, index := r.at(i), r.first+uint64(i)
		h := head{
			at:    e.cursor(c.s, index),
			Index: index, Term: e.term, Type: e.typ, BaseOffset: e.baseOffset, NextOffset: e.nextOffset,
			Size: int(e.size),
		}
		if e.typ == Batch {
			h.Header = e.header[:]
		}
		if !f(&h) {
			break
		}
		c = h.after()
	}
	return c, 0, true
}

// segmentAt describes the segment that now has the entry at c. It returns that segment's end, and its beginning if the
// entry is its first. A cursor that does not exist has no segment. The result grown is true if the segment is c's own,
// and has frames after c.
func (v *view) segmentAt(c cursor) (begin, end cursor, grown bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	s, end := v.segmentFor(func(s *seg) bool { return s.firstIndex <= c.index })
	if s == nil {
		return cursor{}, cursor{}, false
	}
	if s.firstIndex == c.index {
		begin = s.begin()
	}
	return begin, end, s == c.s && c.pos < s.size
}

// segmentsSince returns the ends of the segments that have a timestamp of at least ts and end after the log start. It
// also returns the log start.
func (v *view) segmentsSince(ts int64) (ends []cursor, start int64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	ends = make([]cursor, 0, len(v.segs))
	for _, s := range v.segs {
		if s.maxTS >= ts && s.nextOffset > v.startOffset {
			ends = append(ends, s.end())
		}
	}
	return ends, v.startOffset
}

// latest is what the view knows about the largest timestamp after some offset.
type latest struct {
	ts     int64  // the largest timestamp outside the segment of split; -1: none
	offset int64  // the base offset of the first batch with ts; -1: not known
	at     cursor // the end of the segment with that batch
	split  cursor // the end of a segment whose maximum may be in a batch below the requested offset
	layout uint64
}

// findLatest looks for the largest timestamp among the batches that end after the offset from.
func (v *view) findLatest(from int64) latest {
	v.mu.RLock()
	defer v.mu.RUnlock()
	found := latest{ts: -1, offset: -1, layout: v.layoutVersion()}
	for _, s := range v.segs {
		switch {
		case s.nextOffset <= from || s.maxTS <= found.ts:
		case s.baseOffset < from && s.maxTSOffset < from:
			found.split = s.end()
		default:
			found.ts, found.offset = s.maxTS, s.maxTSOffset
			found.at = s.end()
		}
	}
	return found
}

// setLatestOffset remembers the offset that findLatest did not know, unless the segment's maximum has changed since.
func (v *view) setLatestOffset(found latest, offset int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if found.layout == v.layoutVersion() && found.at.s.maxTS == found.ts {
		found.at.s.maxTSOffset = offset
	}
}
