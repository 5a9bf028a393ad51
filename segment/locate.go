package segment

import (
	"errors"
	"fmt"
	"io"
	"sort"
	"sync"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// walkBuffer is the size of each read while walking over frame headers.
const walkBuffer = 8 << 10

var walkBuffers = sync.Pool{New: func() any { b := make([]byte, walkBuffer); return &b }}

// errBadFrame means that there is no valid frame where one is expected.
var errBadFrame = errors.New("bad frame")

// head describes a frame for the callback of walk: its entry, and the cursor at its start. Header and Payload alias the
// read buffer, and Payload is set only if payloads were requested.
type head struct {
	Entry
	at cursor
}

// after returns the cursor after the frame.
func (h *head) after() cursor {
	return cursor{
		s: h.at.s, pos: h.at.pos + int64(h.Size), index: h.Last() + 1, offset: h.NextOffset,
		maxTS: max(h.at.maxTS, batchTime(&h.Entry)),
	}
}

// batchTime returns the largest timestamp of a batch, or -1 for an empty batch or another type of entry.
func batchTime(e *Entry) int64 {
	if b := record.Batch(e.Header); e.Type == Batch && b.Count() > 0 {
		return b.MaxTimestamp()
	}
	return -1
}

// walk calls visit with each frame from the cursor c on, until visit returns false or the given end position is
// reached. It returns the cursor after the last frame for which visit returned true.
func walk(f vfs.File, c cursor, end int64, payloads bool, visit func(*head) bool) (cursor, error) {
	bp := walkBuffers.Get().(*[]byte)
	buf := *bp
	defer func() {
		if cap(buf) <= 64<<10 {
			*bp = buf
		}
		walkBuffers.Put(bp)
	}()
	var have []byte // the buffered bytes of the file; start is their position
	start := c.pos
	fill := func(n int) error { // buffers at least n bytes from c.pos
		if off := c.pos - start; off >= 0 && off+int64(n) <= int64(len(have)) {
			return nil
		}
		if n > len(buf) {
			buf = make([]byte, n)
		}
		want := min(int64(len(buf)), end-c.pos)
		if want < int64(n) {
			return fmt.Errorf("%w: %w", errBadFrame, errShort)
		}
		k, err := f.ReadAt(buf[:want], c.pos)
		if k < n {
			if err == nil || errors.Is(err, io.EOF) {
				err = errBadFrame // the file was truncated concurrently
			}
			return err
		}
		start, have = c.pos, buf[:k]
		return nil
	}
	for c.pos < end {
		if err := fill(int(min(record.HeaderSize, end-c.pos))); err != nil {
			return c, err
		}
		b := have[c.pos-start:]
		e, err := parseHead(b)
		if err == nil {
			err = c.accepts(&e, end)
		}
		if err != nil {
			return c, fmt.Errorf("%w at position %d of segment %d: %w", errBadFrame, c.pos, c.s.baseOffset, err)
		}
		h := head{Entry: e, at: c}
		h.Index = c.index
		if e.Type == Batch {
			h.Header = b[:record.HeaderSize:record.HeaderSize]
		} else if payloads {
			if err := fill(e.Size); err != nil {
				return c, err
			}
			frame := have[c.pos-start:][:e.Size]
			if !checksumOK(frame, e.Type) {
				return c, fmt.Errorf("%w at position %d of segment %d: CRC", errBadFrame, c.pos, c.s.baseOffset)
			}
			h.Payload = frame[reservedSize:]
		}
		if !visit(&h) {
			return c, nil
		}
		c = h.after()
	}
	return c, nil
}

// accepts checks that a frame's index, offset and size fit the cursor's position.
func (c cursor) accepts(e *Entry, end int64) error {
	switch {
	case e.Type == typeHeader:
		return errors.New("a header among entries")
	case e.Type != Batch && e.Index != c.index:
		return fmt.Errorf("index %d, not %d", e.Index, c.index)
	case e.BaseOffset != c.offset:
		return fmt.Errorf("base offset %d, not %d", e.BaseOffset, c.offset)
	case c.pos+int64(e.Size) > end:
		return errShort
	}
	return nil
}

// floor returns the cursor of the last index record of s for which the predicate is true, or else the beginning of s.
// The predicate must be true for a prefix of the records, and false for the rest.
func (l *Log) floor(s *seg, before func(indexRec) bool) cursor {
	c := s.begin()
	pending, recs, active := l.view.floorPending(s, before)
	if pending.s != nil {
		return pending
	}
	if recs == 0 {
		return c
	}
	r, ok, err := s.searchIndex(l.o.FS, recs, before)
	if err != nil && s.isGone() {
		return c
	}
	if err != nil && !active {
		if rerr := l.rebuildIndex(s); rerr != nil {
			l.o.Logger.Warn("index not rebuilt", "path", s.indexPath(), "error", rerr)
			return c
		}
		recs, _ = l.view.indexRecords(s)
		r, ok, err = s.searchIndex(l.o.FS, recs, before)
	}
	if err != nil || !ok {
		return c
	}
	return r.cursor(s)
}

func (r indexRec) cursor(s *seg) cursor {
	return cursor{s: s, pos: r.pos, index: r.index, offset: r.offset, maxTS: r.maxTS}
}

// withRetry runs the function find, and runs it again if it failed during a truncation or compaction. An invalid frame
// at such a time is not corruption, and the entries of a replaced segment can be found in the new segment.
func (l *Log) withRetry(find func(gen uint64) error) error {
	for try := 0; ; try++ {
		gen := l.view.layout()
		err := find(gen)
		gone := errors.Is(err, errGone)
		if err == nil || !gone && !errors.Is(err, errBadFrame) {
			return err
		}
		same := gen == l.view.layout()
		switch {
		case same && gone:
			return err
		case same:
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		if try == 10 {
			return fmt.Errorf("%w: %w", ErrNotFound, err)
		}
	}
}

// locateIndex returns the cursor at an entry, or at the gap that contains it. index must be in the log or directly
// after its end.
func (l *Log) locateIndex(index uint64) (c cursor, err error) {
	err = l.withRetry(func(uint64) error {
		near, exact := l.view.findIndex(index)
		switch {
		case near.s == nil:
			return fmt.Errorf("%w: entry %d", ErrNotFound, index)
		case exact:
			c = near
			return nil
		}

		// Walk over the frames from the closest index record.
		from := l.floor(near.s, func(r indexRec) bool { return r.index <= index })
		c, err = l.walkTo(from, near.pos, func(h *head) bool { return h.Last() < index })
		return err
	})
	return c, err
}

// locateOffset returns the cursor at the batch that contains offset, or at the end of the log. Frames that are not
// batches may lie between the cursor and the batch.
func (l *Log) locateOffset(offset int64) (c cursor, err error) {
	err = l.withRetry(func(uint64) error {
		near, exact, inLog := l.view.findOffset(offset)
		switch {
		case !inLog:
			return fmt.Errorf("%w: offset %d", ErrNotFound, offset)
		case exact:
			c = near
			return nil
		}

		// Walk over the frames from the closest index record.
		from := l.floor(near.s, func(r indexRec) bool { return r.offset <= offset })
		c, err = l.walkTo(from, near.pos, func(h *head) bool { return h.NextOffset <= offset })
		return err
	})
	return c, err
}

// walkTo advances the cursor c over the frames for which the function pass returns true.
func (e *env) walkTo(c cursor, end int64, pass func(*head) bool) (cursor, error) {
	f, err := c.s.pin(e.o.FS)
	if err != nil {
		return c, err
	}
	defer c.s.unpin()
	return walk(f, c, end, false, pass)
}

func (r *ringEntry) cursor(s *seg, index uint64) cursor {
	return cursor{s: s, pos: r.pos, index: index, offset: r.baseOffset, maxTS: r.maxTS}
}

// floorOffset returns the cursor at the batch that contains offset, or at the end of s if no record has that offset
// yet. It returns the zero cursor if offset is older than the entries in the ring.
func (r *ring) floorOffset(s *seg, offset int64) cursor {
	if r.n == 0 || r.at(0).baseOffset > offset {
		return cursor{}
	}
	i := sort.Search(r.n, func(i int) bool { return r.at(i).nextOffset > offset })
	if i == r.n {
		return s.end()
	}
	return r.at(i).cursor(s, r.first+uint64(i))
}
