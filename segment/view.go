package segment

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/invariants"
)

// view is the log as its readers see it: the segments, and what is known about their entries without I/O. It has no
// access to the file system, so its lock is never held during a read or a write.
//
// Only the recovery and then the log's writer change it (view_change.go). The writer holds Log.wmu, so it needs no
// other lock for the queries in this file. Readers use view_query.go and view_find.go, whose methods take mu.
//
// The segments are contiguous, and only frames that were written are visible.
type view struct {
	now        func() time.Time
	noCommands atomic.Bool  // runs omits commands (Options.ManyCommands, ExpectCommands); never unset
	emptyEnd   atomic.Int64 // the offset after the last known empty batch (read_empty.go)

	mu          sync.RWMutex // guards the following fields, and the segInfo of each segment
	segs        []*seg
	firstIndex  uint64 // 0: the log never had an entry
	prevTerm    uint64 // the term of entry firstIndex-1
	nextIndex   uint64 // 0: the first append may have any index
	nextOffset  int64
	startOffset int64
	synced      int64     // the active segment is durable up to this position
	flushed     time.Time // everything appended before this time is durable
	terms       []termStart
	runs        []run
	configs     []configEntry
	recent      ring
	hints       hints
	generation  uint64 // counts truncations and resets
	swaps       uint64 // counts replacements of segments by compaction
	cleaned     Cleaned

	// The end of the active segment's index, which its file does not have yet.
	indexed *seg       // the segment that is being indexed; if nil, Log.openActive reopens the active segment's index
	pending []indexRec // the records that wait for the indexWriter
	lastRec int64      // the position of the last record, or of the first frame
}

// init prepares an empty view.
func (v *view) init(now func() time.Time, manyCommands bool) {
	v.now = now
	v.noCommands.Store(manyCommands)
}

// omitCommands stops tracking the positions of commands.
func (v *view) omitCommands() { v.noCommands.Store(true) }

// omitsCommands reports whether the positions of commands are unknown. It needs no lock.
func (v *view) omitsCommands() bool { return v.noCommands.Load() }

// active returns the last segment, or nil. Log.wmu or mu must be held.
func (v *view) active() *seg {
	if n := len(v.segs); n > 0 {
		return v.segs[n-1]
	}
	return nil
}

// lastTerm returns the term at the end of the log. Log.wmu or mu must be held.
func (v *view) lastTerm() uint64 {
	if n := len(v.terms); n > 0 {
		return v.terms[n-1].term
	}
	return v.prevTerm
}

// next returns the index and the offset of the next entry, as a cursor without a segment.
func (v *view) next() cursor { return cursor{index: v.nextIndex, offset: v.nextOffset} }

// syncedPos returns the position up to which the active segment is durable.
func (v *view) syncedPos() int64 { return v.synced }

// hasUnsynced reports whether the active segment has frames that may not be durable.
func (v *view) hasUnsynced() bool {
	s := v.active()
	return s != nil && v.synced < s.size
}

// durableEnd returns a frame boundary that is known to be durable. That is the end of the log if the active segment is
// fully synced, and otherwise the end of the closed segments.
func (v *view) durableEnd() cursor {
	s := v.active()
	if s == nil {
		return v.next()
	}
	if v.synced >= s.size {
		return s.end()
	}
	if n := len(v.segs); n > 1 {
		return v.segs[n-2].end()
	}
	return cursor{index: s.firstIndex, offset: s.baseOffset}
}

// mark returns the index record that declares the active segment durable up to its end.
func (v *view) mark() *indexRec {
	e := v.active().end()
	return &indexRec{pos: e.pos, index: e.index, offset: e.offset, maxTS: e.maxTS, term: v.lastTerm(), kind: recDurable}
}

// isIndexing reports whether new index records belong to s.
func (v *view) isIndexing(s *seg) bool { return v.indexed == s }

// pendingRecords returns the index records that are not in the file yet. They are valid until the next change.
func (v *view) pendingRecords() []indexRec { return v.pending }

// segmentsBelow returns the closed segments that end at or before offset, and the first index of the segment that
// follows them. That index is 0 if the log has no segment.
func (v *view) segmentsBelow(offset int64) (below []*seg, following uint64) {
	if len(v.segs) == 0 {
		return nil, 0
	}
	n := 0
	for n < len(v.segs)-1 && v.segs[n].nextOffset <= offset {
		n++
	}
	return slices.Clone(v.segs[:n]), v.segs[n].firstIndex
}

// position returns the index of the given closed segments in the log, or -1 if they are no longer there.
func (v *view) position(old []*seg) int {
	i := slices.Index(v.segs, old[0])
	if i < 0 || i+len(old) >= len(v.segs) || !slices.Equal(v.segs[i:i+len(old)], old) {
		return -1
	}
	return i
}

// stateAt describes the log up to c, below which everything must be durable. It takes mu, because readers update a few
// fields of a segment. The stateFile adds the flags and the boot ID.
func (v *view) stateAt(c cursor) *state {
	v.mu.RLock()
	defer v.mu.RUnlock()
	st := &state{
		startOffset: v.startOffset,
		firstIndex:  v.firstIndex,
		prevTerm:    v.prevTerm,
		nextIndex:   c.index,
		nextOffset:  c.offset,
		cleaned:     v.cleaned,
		noCommands:  v.noCommands.Load(),
	}

	// List the segments up to the cursor's, which is recorded as ending at the cursor.
	for _, s := range v.segs {
		if c.s == nil {
			break
		}
		i := s.segInfo
		if s == c.s && c.pos < i.size {
			i.size, i.nextIndex, i.nextOffset, i.maxTS, i.maxTSOffset = c.pos, c.index, c.offset, c.maxTS, -1
		}
		st.segs = append(st.segs, i)
		if s == c.s {
			break
		}
	}

	// Add what is known about the entries before the cursor.
	for _, t := range v.terms {
		if t.index < c.index {
			st.terms = append(st.terms, t)
		}
	}
	st.lastTerm = v.prevTerm
	if n := len(st.terms); n > 0 {
		st.lastTerm = st.terms[n-1].term
	}
	for _, r := range v.runs {
		if r.first < c.index {
			r.n = uint32(min(uint64(r.n), c.index-r.first))
			st.runs = append(st.runs, r)
		}
	}
	for _, g := range v.configs {
		if g.index < c.index {
			st.configs = append(st.configs, g)
		}
	}
	return st
}

// checkSegments panics unless the segments are contiguous, and end where the log ends. mu must be held.
func (v *view) checkSegments() {
	if !invariants.Enabled {
		return
	}
	for i := 1; i < len(v.segs); i++ {
		before, s := v.segs[i-1], v.segs[i]
		if s.firstIndex != before.nextIndex || s.baseOffset != before.nextOffset {
			panic(fmt.Sprintf("segment: %s begins at entry %d, but its predecessor ends before entry %d, offset %d",
				s.logPath(), s.firstIndex, before.nextIndex, before.nextOffset))
		}
	}

	// An empty file says nothing about the end, because the first append of a log chooses its index.
	if s := v.active(); s != nil && s.size > 0 && (s.nextIndex != v.nextIndex || s.nextOffset != v.nextOffset) {
		panic(fmt.Sprintf("segment: %s ends before entry %d, offset %d, but the log ends before %d, %d",
			s.logPath(), s.nextIndex, s.nextOffset, v.nextIndex, v.nextOffset))
	}
}

// checkEnd panics unless the active segment ends at the position written, and is not synced beyond it. mu must be held.
func (v *view) checkEnd(written int64) {
	if !invariants.Enabled {
		return
	}
	if s := v.active(); s.size != written || v.synced > written {
		panic(fmt.Sprintf("segment: %s: visible %d, synced %d, written %d", s.logPath(), s.size, v.synced, written))
	}
}
