package segment

import (
	"fmt"
	"math"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// maxRanges limits the number of ranges that ReadOffsets returns.
const maxRanges = 512

// Entry returns the description of an entry, from memory if it is recent. The caller owns Header and Payload.
func (l *Log) Entry(index uint64) (Entry, error) {
	if e, ok := l.view.recentEntry(index); ok {
		return e, nil
	}
	var e Entry
	err := l.withRetry(func(uint64) error {
		c, err := l.locateIndex(index)
		if err != nil {
			return err
		}
		end, _ := l.view.endOf(c.s)
		found := false
		f, err := c.s.pin(l.o.FS)
		if err != nil {
			return err
		}
		defer c.s.unpin()
		_, err = walk(f, c, end.pos, true, func(h *head) bool {
			e, found = h.clone(), true
			return false
		})
		if err == nil && !found {
			err = fmt.Errorf("%w: entry %d", ErrNotFound, index)
		}
		return err
	})
	return e, err
}

// clone returns the entry with its own copy of Header or Payload.
func (h *head) clone() Entry {
	e := h.Entry
	if e.Type == Batch {
		e.Header = append([]byte(nil), h.Header...)
	} else {
		e.Payload = append([]byte{}, h.Payload...)
	}
	return e
}

// Scan calls f with each entry in order, until f returns false. It starts at the given index, or at the gap that
// contains it. f may keep the entry's slices. For a batch, only the header is read.
func (l *Log) Scan(first uint64, f func(Entry) bool) error {
	index, more := first, true
	for more {
		err := l.withRetry(func(uint64) error {
			if l.view.endsBefore(index) {
				more = false
				return nil
			}
			c, err := l.locateIndex(index)
			if err != nil {
				return err
			}
			s := c.s
			end, _ := l.view.endOf(s)
			file, err := s.pin(l.o.FS)
			if err != nil {
				return err
			}
			defer s.unpin()
			before := index
			_, err = walk(file, c, end.pos, true, func(h *head) bool {
				index = h.Last() + 1
				more = f(h.clone())
				return more
			})
			if err == nil && more && index == before {
				err = fmt.Errorf("%w: no entry %d where it should be", errBadFrame, index)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// SizeFrom returns the size in bytes of the entries from index on. It returns the size of the whole log if index is at
// or below FirstIndex, and 0 if index is above LastIndex.
func (l *Log) SizeFrom(index uint64) (int64, error) {
	switch {
	case index > l.LastIndex():
		return 0, nil
	case index <= l.FirstIndex():
		return l.Size(), nil
	}
	c, err := l.locateIndex(index)
	if err != nil {
		if index < l.FirstIndex() { // it was deleted meanwhile
			return l.Size(), nil
		}
		return 0, err
	}
	return l.view.sizeAfter(c), nil
}

// ReadIndexes returns the frames of entries first..last as one range of one file, up to maxBytes but at least one
// frame. A gap that overlaps those entries is included whole. Unlike with ReadFrames, the bytes are not verified.
func (l *Log) ReadIndexes(first, last uint64, maxBytes int) (Range, error) {
	var r Range
	err := l.withRetry(func(gen uint64) error {
		c, err := l.locateIndex(first)
		if err != nil {
			return err
		}
		if last < first || first > l.LastIndex() {
			return fmt.Errorf("%w: entries %d to %d", ErrNotFound, first, last)
		}
		to, err := l.reach(c, last, math.MaxInt64, maxBytes, true)
		if err != nil {
			return err
		}
		if r, err = l.rangeOf(c, to, gen); err == nil {
			l.uncacheBehind(c, r)
		}
		return err
	})
	return r, err
}

// ReadOffsets returns ranges of batches, starting with the batch that contains offset. It includes only batches that
// end at or below limit, up to maxBytes in total; with minOne, the first batch may be larger. The ranges contain only
// batches. At most maxRanges ranges are returned, so a read of a compacted log may stop before it reaches limit or
// maxBytes.
//
// An offset outside StartOffset..NextOffset gives ErrNotFound, and NextOffset itself gives no ranges. Bytes that this
// process has not recently written or verified are verified first (checked.go), and ErrCorrupt means that this replica
// is corrupt.
func (l *Log) ReadOffsets(offset, limit int64, maxBytes int, minOne bool) ([]Range, error) {
	var out []Range
	release := func() {
		releaseAll(out)
		out = nil
	}
	around := l.view.omitsCommands()
	err := l.withRetry(func(gen uint64) error {
		release()
		c, err := l.locateOffset(offset)
		if err != nil || c.s == nil {
			return err
		}
		defer func(began cursor) { l.uncacheBehind(began, out...) }(c)
		if around {
			out, err = l.collect(c, &collector{limit: limit, left: maxBytes, minOne: minOne, room: maxRanges}, gen)
			return err
		}
		for left := maxBytes; len(out) < maxRanges; {
			var last uint64
			c, last, err = l.nextBatches(c)
			if err != nil || c.s == nil || c.offset >= limit {
				return err
			}
			to, err := l.reach(c, last, limit, left, minOne && len(out) == 0)
			if err != nil || to.pos == c.pos {
				return err
			}
			r, err := l.rangeOf(c, to, gen)
			if err != nil {
				return err
			}
			out = append(out, r)
			if err := l.checkRange(r.File, c, to); err != nil {
				return err
			}
			left -= r.Len
			c = to
		}
		return nil
	})
	// ExpectCommands was called during the read, so a command may have been mistaken for a batch.
	if around != l.view.omitsCommands() {
		release()
		return l.ReadOffsets(offset, limit, maxBytes, minOne)
	}
	if err != nil {
		release()
	}
	return out, err
}

// nextBatches advances c to the next batch, skipping other frames and crossing segment boundaries. It also returns the
// last index of the run of batches that begins there. At the end of the log, the cursor has no segment.
func (l *Log) nextBatches(c cursor) (at cursor, last uint64, err error) {
	for {
		var next searchStep
		c, last, next = l.view.towardBatches(c)
		switch next {
		case stepDone:
			return c, last, nil
		case stepLocate:
			if c, err = l.locateIndex(c.index); err != nil {
				return cursor{}, 0, err
			}
		}
	}
}

// readBound limits a read within one segment.
type readBound struct {
	last  uint64 // the highest index
	limit int64  // the offset at or before which the entries must end
	stop  int64  // the position at or before which the frames must end
}

// within reports whether everything before a frame boundary fits.
func (b readBound) within(index uint64, offset, pos int64) bool {
	return index-1 <= b.last && offset <= b.limit && pos <= b.stop
}

// reach returns the furthest frame boundary that a read from the cursor c can reach. The entries up to that boundary
// must end at or before both the given index and the given offset limit, and total at most maxBytes. With minOne the
// first entry may be larger. It returns c if nothing fits.
func (l *Log) reach(c cursor, last uint64, limit int64, maxBytes int, minOne bool) (cursor, error) {
	bound := readBound{last: last, limit: limit, stop: c.pos + int64(max(maxBytes, 0))}
	to, end, found := l.view.reachInMemory(c, bound, minOne)
	if found {
		return to, nil
	}

	// Walk over the frames from the last index record within the bound.
	from := l.floor(c.s, func(r indexRec) bool { return bound.within(r.index, r.offset, r.pos) })
	if from.pos < c.pos {
		from = c
	}
	return l.walkTo(from, end.pos, func(h *head) bool {
		if h.Index > last || h.NextOffset > limit {
			return false
		}
		return h.at.pos+int64(h.Size) <= bound.stop || (minOne && h.at.pos == c.pos)
	})
}

// rangeOf pins the frames between two cursors of one segment, and remembers the end cursor for the reader's next read.
// gen is the layoutVersion at the time when the cursors were found.
func (l *Log) rangeOf(c, to cursor, gen uint64) (Range, error) {
	r, err := c.rangeTo(l.o.FS, to)
	if err == nil {
		l.view.hint(to, gen)
	}
	return r, err
}

// rangeTo pins the frames between two cursors of one segment.
func (c cursor) rangeTo(fsys vfs.FS, to cursor) (Range, error) {
	if to.pos <= c.pos || to.pos-c.pos > math.MaxInt {
		return Range{}, fmt.Errorf("%w: empty range at entry %d", ErrNotFound, c.index)
	}
	f, err := c.s.pin(fsys)
	if err != nil {
		return Range{}, err
	}
	return Range{
		File: f, Pos: c.pos, Len: int(to.pos - c.pos), Release: c.s.unpin,
		First: c.index, Last: to.index - 1, NextIndex: to.index, NextOffset: to.offset, offset: c.offset,
	}, nil
}
