package segment

import (
	"fmt"
	"slices"
)

// This file has the changes of the view that only the recovery makes. They take no lock, because the log has no readers
// yet. The recovery also calls the methods whose names begin with note.

// load fills an empty view with the content of the state file in dir.
func (v *view) load(st *state, dir string) {
	v.startOffset = st.startOffset
	v.firstIndex, v.prevTerm = st.firstIndex, st.prevTerm
	v.nextIndex, v.nextOffset = st.nextIndex, st.nextOffset
	v.terms, v.runs = st.terms, st.runs
	v.configs, v.cleaned = st.configs, st.cleaned
	for _, info := range st.segs {
		v.segs = append(v.segs, &seg{segInfo: info, dir: dir})
	}

	// Commands are omitted if either the file or the options say so.
	if st.noCommands {
		v.noCommands.Store(true)
	} else if v.noCommands.Load() {
		v.runs = slices.DeleteFunc(v.runs, func(r run) bool { return r.typ == Command })
	}
}

// forgetEmptySegment removes the last segment, which had no header yet when the state file was written. Only its base
// offset stays valid.
func (v *view) forgetEmptySegment() {
	s := v.active()
	s.segInfo = segInfo{baseOffset: s.baseOffset, maxTS: -1, maxTSOffset: -1}
	v.segs = v.segs[:len(v.segs)-1]
}

// enter adds a segment with a valid header to the view.
func (v *view) enter(s *seg, h fileHeader, headerSize int64) error {
	// The header must belong to this file, and continue the log.
	if h.baseOffset != s.baseOffset {
		return fmt.Errorf("%w: the header says segment %d", ErrCorrupt, h.baseOffset)
	}
	if v.nextIndex != 0 && (h.firstIndex != v.nextIndex || h.baseOffset != v.nextOffset || h.prevTerm != v.lastTerm()) {
		return fmt.Errorf("%w: it begins with entry %d, offset %d after term %d; expected %d, %d, %d", ErrCorrupt,
			h.firstIndex, h.baseOffset, h.prevTerm, v.nextIndex, v.nextOffset, v.lastTerm())
	}
	if h.firstIndex == 0 {
		return fmt.Errorf("%w: it begins with entry 0", ErrCorrupt)
	}

	s.segInfo = segInfo{
		baseOffset: h.baseOffset, firstIndex: h.firstIndex, prevTerm: h.prevTerm, id: h.id, created: h.created,
		size: headerSize, headerSize: headerSize, nextOffset: h.baseOffset, nextIndex: h.firstIndex,
		maxTS: -1, maxTSOffset: -1,
	}

	// Without a state file, the first segment says where the log begins.
	if v.firstIndex == 0 {
		v.firstIndex, v.prevTerm = h.firstIndex, h.prevTerm
	}
	if len(v.segs) == 0 && v.startOffset < h.baseOffset {
		v.startOffset = h.baseOffset
	}
	v.nextIndex, v.nextOffset = h.firstIndex, h.baseOffset
	v.segs = append(v.segs, s)
	return nil
}

// forgetRecent empties the ring, which may hold only entries of one segment.
func (v *view) forgetRecent() { v.recent.clear() }

// hasTerms reports whether the term of any entry is known.
func (v *view) hasTerms() bool { return len(v.terms) > 0 }

// skipTo extends s, the last segment, to a mark of its index. The frames before the mark that are not batches must have
// been noted.
func (v *view) skipTo(s *seg, mark indexRec) {
	if mark.maxTS > s.maxTS {
		s.maxTS, s.maxTSOffset = mark.maxTS, -1
	}
	s.size = mark.pos
	s.nextIndex, s.nextOffset = mark.index, mark.offset
	v.nextIndex, v.nextOffset = mark.index, mark.offset
}

// finishRecovery records that all recovered entries are durable.
func (v *view) finishRecovery() {
	if s := v.active(); s != nil {
		v.synced = s.size
	}

	// Without Config.Fsync, the records up to the log start may be lost.
	v.startOffset = min(v.startOffset, v.nextOffset)
	v.checkSegments()
}
