package segment

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

// This file has the methods of Log that the view answers from memory. Any goroutine may call them.

// FirstIndex returns the index of the first entry. It is 0 if the log never had an entry, and LastIndex+1 if all
// entries were deleted.
func (v *view) FirstIndex() uint64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.firstIndex
}

// LastIndex returns the index of the last entry, or 0 if the log never had one.
func (v *view) LastIndex() uint64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.lastIndex()
}

func (v *view) lastIndex() uint64 {
	return max(v.nextIndex, 1) - 1
}

// StartOffset returns the lowest offset that may be read.
func (v *view) StartOffset() int64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.startOffset
}

// NextOffset returns the offset that the next record gets.
func (v *view) NextOffset() int64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.nextOffset
}

// Term returns the term of an entry or of FirstIndex-1. It does no I/O.
func (v *view) Term(index uint64) (uint64, bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.term(index)
}

func (v *view) term(index uint64) (uint64, bool) {
	if v.firstIndex > 0 && index == v.firstIndex-1 {
		return v.prevTerm, index > 0
	}
	if index < v.firstIndex || index >= v.nextIndex || index == 0 {
		return 0, false
	}
	i := sort.Search(len(v.terms), func(i int) bool { return v.terms[i].index > index })
	if i == 0 {
		return 0, false
	}
	return v.terms[i-1].term, true
}

// Type returns the type of an entry, and the payload if it is a configuration. It does no I/O. With
// Options.ManyCommands, a command is reported as a Batch.
func (v *view) Type(index uint64) (t Type, payload []byte, ok bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if index < v.firstIndex || index >= v.nextIndex || index == 0 {
		return 0, nil, false
	}
	i := sort.Search(len(v.runs), func(i int) bool { return v.runs[i].first > index })
	if i == 0 || index-v.runs[i-1].first >= uint64(v.runs[i-1].n) {
		return Batch, nil, true
	}
	t = v.runs[i-1].typ
	if t == Configuration {
		_, payload = v.configurationAt(index)
	}
	return t, payload, true
}

// ConfigurationAt returns the last configuration at or below index, or 0 and nil. The last configuration before
// FirstIndex is still available, because it is kept in memory and in the state file.
func (v *view) ConfigurationAt(index uint64) (at uint64, payload []byte) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.configurationAt(index)
}

func (v *view) configurationAt(index uint64) (uint64, []byte) {
	i := sort.Search(len(v.configs), func(i int) bool { return v.configs[i].index > index })
	if i == 0 {
		return 0, nil
	}
	return v.configs[i-1].index, v.configs[i-1].payload
}

// Segment describes one segment file.
type Segment struct {
	Path                   string
	BaseOffset, NextOffset int64
	FirstIndex, LastIndex  uint64
	Size                   int64 // bytes of frames, without preallocated space
	MaxTimestamp           int64 // -1: no batches
	Created                time.Time
	FirstAppend            time.Time // when the first batch arrived; Created if that was before the log was opened
	Active                 bool
}

// Segments lists the segments in order, the active one last.
func (v *view) Segments() []Segment {
	v.mu.RLock()
	defer v.mu.RUnlock()
	out := make([]Segment, len(v.segs))
	for i, s := range v.segs {
		out[i] = Segment{
			Path: s.logPath(), BaseOffset: s.baseOffset, NextOffset: s.nextOffset, FirstIndex: s.firstIndex,
			LastIndex: max(s.nextIndex, 1) - 1, Size: s.size, MaxTimestamp: s.maxTS, Created: time.UnixMilli(s.created),
			Active: i == len(v.segs)-1,
		}
		out[i].FirstAppend = cmp.Or(s.firstAppend, out[i].Created)
	}
	return out
}

// Expired reports whether the oldest segment is closed and lies entirely below offset.
func (v *view) Expired(offset int64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return len(v.segs) > 1 && v.segs[1].baseOffset <= offset
}

// RecordlessSize returns the size of the active segment if it has no records, and otherwise 0. Such a segment cannot be
// closed.
func (v *view) RecordlessSize() int64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if s := v.active(); s != nil && s.nextOffset == s.baseOffset {
		return s.size
	}
	return 0
}

// EndsWithin reports whether a closed segment ends at an offset in (from, to].
func (v *view) EndsWithin(from, to int64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for i := 0; i < len(v.segs)-1; i++ {
		if next := v.segs[i].nextOffset; next > from {
			return next <= to
		}
	}
	return false
}

// Size returns the total size of the segments.
func (v *view) Size() int64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	var n int64
	for _, s := range v.segs {
		n += s.size
	}
	return n
}

// Durable reports whether the entries up to index are known to be on disk.
func (v *view) Durable(index uint64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	s := v.active()
	return index < v.nextIndex && (s == nil || v.synced >= s.size || index < s.firstIndex)
}

// Flushed returns a time before which all appends are known to be on disk, or zero.
func (v *view) Flushed() time.Time {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if s := v.active(); s == nil || v.synced >= s.size {
		return v.now()
	}
	return v.flushed
}

// EpochEnd answers OffsetForLeaderEpoch. It returns the largest known epoch <= epoch and its end offset, which is
// NextOffset for the last epoch. For an epoch before the first known one, whose records are deleted, it returns the
// start of the first known epoch. It returns -1, -1 if the log has no epoch.
func (v *view) EpochEnd(epoch int32) (int32, int64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if epoch < 0 || len(v.terms) == 0 {
		return -1, -1
	}
	i := sort.Search(len(v.terms), func(i int) bool { return v.terms[i].term > uint64(epoch) })
	switch {
	case i == 0:
		return epoch, v.terms[0].offset
	case i == len(v.terms):
		return int32(v.terms[i-1].term), v.nextOffset
	}
	return int32(v.terms[i-1].term), v.terms[i].offset
}

// EpochAt returns the leader epoch of the batch that contains offset, or would contain it. It does no I/O.
func (v *view) EpochAt(offset int64) (int32, bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if len(v.segs) == 0 || offset < v.segs[0].baseOffset || offset > v.nextOffset {
		return -1, false
	}
	i := sort.Search(len(v.terms), func(i int) bool { return v.terms[i].offset > offset })
	if i == 0 {
		return -1, false
	}
	return int32(v.terms[i-1].term), true
}

// EndsGap reports whether index is the last entry of a gap. It does no I/O.
func (v *view) EndsGap(index uint64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	i := sort.Search(len(v.runs), func(i int) bool { return v.runs[i].first > index })
	if i == 0 || v.runs[i-1].typ != Gap {
		return false
	}
	r := v.runs[i-1]
	return index == r.first+uint64(r.n)-1
}

// HasGapFrom reports whether any entry from index on lies in a gap. It does no I/O.
func (v *view) HasGapFrom(index uint64) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, r := range slices.Backward(v.runs) {
		if r.typ == Gap {
			return r.first+uint64(r.n) > index
		}
	}
	return false
}

// Cleaned returns how far the log is compacted.
func (v *view) Cleaned() Cleaned {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.cleaned
}

// Generation returns a number that changes when the log is truncated or reset.
func (v *view) Generation() uint64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.generation
}
