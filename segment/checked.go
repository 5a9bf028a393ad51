package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// A verified range stays trusted for between one and two times checkedFor. After that it is verified again, because the
// page cache may have reread it from a failing disk.
const checkedFor = 10 * time.Second

// maxSpans limits the verified ranges that are remembered per segment. Above the limit, the range with the lowest
// position is dropped.
const maxSpans = 64

type span struct{ from, to int64 }

// checked tracks the byte ranges of a segment that this process has recently written or verified, including the fields
// outside the CRC (safety rule 11). These ranges are sent from the file to consumers without being read again.
type checked struct {
	mu          sync.Mutex
	now, before []span // the ranges verified in the current and the previous period; sorted and disjoint
	since       time.Time
}

// rotate drops the ranges that are older than two periods, or all of them if the clock went back. mu must be held.
func (k *checked) rotate(t time.Time) {
	switch d := t.Sub(k.since); {
	case d >= 2*checkedFor || d < 0:
		k.now, k.before, k.since = nil, nil, t
	case d >= checkedFor:
		k.now, k.before, k.since = nil, k.now, t
	}
}

func (k *checked) add(from, to int64, t time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rotate(t)
	if n := len(k.now); n > 0 && k.now[n-1].to == from { // the common case: an append or a sequential read
		k.now[n-1].to = to
		return
	}
	// Find the first span that does not end before the new range begins.
	i, _ := slices.BinarySearchFunc(k.now, from, func(s span, from int64) int { return cmp.Compare(s.to, from) })
	j := i
	for j < len(k.now) && k.now[j].from <= to {
		from, to = min(from, k.now[j].from), max(to, k.now[j].to)
		j++
	}
	k.now = slices.Replace(k.now, i, j, span{from, to})
	if len(k.now) > maxSpans {
		k.now = slices.Delete(k.now, 0, 1)
	}
}

// forgetBefore stops trusting the bytes before pos.
func (k *checked) forgetBefore(pos int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.now, k.before = spansFrom(k.now, pos), spansFrom(k.before, pos)
}

func spansFrom(spans []span, pos int64) []span {
	spans = slices.DeleteFunc(spans, func(s span) bool { return s.to <= pos })
	if len(spans) > 0 {
		spans[0].from = max(spans[0].from, pos)
	}
	return spans
}

// covers reports whether the byte range [from, to) was verified recently.
func (k *checked) covers(from, to int64, t time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rotate(t)
	for at := from; at < to; {
		next := max(spanEnd(k.now, at), spanEnd(k.before, at))
		if next <= at {
			return false
		}
		at = next
	}
	return true
}

// spanEnd returns the end of the span that contains the given position, or the position itself if no span does.
func spanEnd(spans []span, at int64) int64 {
	for _, s := range spans {
		if s.from <= at && at < s.to {
			return s.to
		}
	}
	return at
}

var tails = sync.Pool{New: func() any { return &tail{read: new(int64)} }}

// checkRange reads and verifies the frames between two cursors, unless that was done recently. It returns errBadFrame
// for an invalid frame.
func (l *Log) checkRange(f vfs.File, c, to cursor) error {
	now := l.o.Now()
	l.lastRead.Store(now.Unix())
	if c.s.checked.covers(c.pos, to.pos, now) {
		return nil
	}
	from := c.pos
	if _, err := l.checkFrames(f, c, to, math.MaxInt64); err != nil {
		return err
	}
	c.s.checked.add(from, to.pos, now)
	return nil
}

// checkFrames verifies the frames between two cursors. It stops early once it has verified at least step bytes, and
// returns the cursor at which it stopped.
func (l *Log) checkFrames(f vfs.File, c, to cursor, step int64) (at cursor, err error) {
	t := tails.Get().(*tail)
	t.f, t.size, t.start, t.have = f, to.pos, 0, nil
	defer func() {
		t.f = nil
		tails.Put(t)
	}()
	begin := c.pos
	for c.pos < to.pos && c.pos-begin < step {
		e, err := t.verify(c, 0)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return c, fmt.Errorf("%w at position %d of segment %d: %w", errBadFrame, c.pos, c.s.baseOffset, errShort)
		}
		if err != nil {
			return c, fmt.Errorf("segment %d: %w", c.s.baseOffset, err)
		}
		if err := l.checkPosition(e, c); err != nil {
			return c, err
		}
		l.view.noteEmpty(&e)
		c.pos, c.index, c.offset = c.pos+int64(e.Size), e.Last()+1, e.NextOffset
	}
	if c.pos >= to.pos && (c.index != to.index || c.offset != to.offset) {
		return c, fmt.Errorf("%w before position %d of segment %d: entry %d, offset %d follow; expected %d, %d", errBadFrame, c.pos,
			c.s.baseOffset, c.index, c.offset, to.index, to.offset)
	}
	return c, nil
}

// checkPosition checks a frame's offset and term against its position in the log. It returns ErrNotFound if the log no
// longer has that entry.
func (l *Log) checkPosition(e Entry, c cursor) error {
	term, ok := l.Term(c.index)
	if !ok {
		return fmt.Errorf("%w: entry %d", ErrNotFound, c.index)
	}
	if term != e.Term || e.BaseOffset != c.offset {
		return fmt.Errorf("%w: entry %d of term %d at offset %d, expected term %d at %d", errBadFrame, c.index, e.Term, e.BaseOffset, term, c.offset)
	}
	if last := e.Last(); last > c.index {
		term, ok = l.Term(last)
		if !ok || term != e.EndTerm() {
			return fmt.Errorf("%w: entry %d, the last of a gap, of term %d, expected %d", errBadFrame, last, e.EndTerm(), term)
		}
	}
	return nil
}

// ReadFrames appends the frames of entries first..last to buf, up to maxBytes but at least one frame. The result n is
// the number of requested entries that these frames cover. A gap frame may also cover entries before or after the
// requested range. The returned copy is verified, and ErrCorrupt means that this replica is corrupt.
func (l *Log) ReadFrames(buf []byte, first, last uint64, maxBytes int) (out []byte, n int, err error) {
	at := len(buf)
	err = l.withRetry(func(uint64) error {
		out = buf[:at]
		r, err := l.ReadIndexes(first, last, maxBytes)
		if err != nil {
			return err
		}
		defer r.Release()
		if end := at + r.Len; end <= cap(out) {
			out = out[:end] // no need to zero what the read overwrites
		} else {
			memory.MakeRoom(r.Len)
			out = append(out, make([]byte, r.Len)...)
		}
		if _, err := r.File.ReadAt(out[at:], r.Pos); err != nil {
			if errors.Is(err, io.EOF) {
				err = fmt.Errorf("%w: %w", errBadFrame, errShort)
			}
			return fmt.Errorf("read entry %d: %w", first, err)
		}
		offset := r.offset
		err = ParseFrames(first, out[at:], func(e Entry, _ []byte) error {
			if err := l.checkPosition(e, cursor{index: e.Index, offset: offset}); err != nil {
				return err
			}
			offset = e.NextOffset
			return nil
		})
		if errors.Is(err, ErrNotFound) {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errBadFrame, err)
		}
		n = int(min(r.Last, last) - first + 1)
		return nil
	})
	if err != nil {
		return buf[:at], 0, err
	}
	return out, n, nil
}
