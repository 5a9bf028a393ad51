package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// recoverSegment adds a segment file to the in-memory view, for a segment that the state file does not describe
// completely. The argument covered is true if the state file lists the segment, so that s is already in l.segs. Only
// the last segment may end with a torn write.
func (l *Log) recoverSegment(s *seg, covered, last bool) error {
	f, err := s.pin(l.o.FS)
	if err != nil {
		return err
	}
	defer s.unpin()
	size, err := f.Size()
	if err != nil {
		return err
	}
	// Call DataEnd before any read, because the file system reports a hole as data once it has been read.
	t := &tail{f: f, size: size, hole: size - max(vfs.DataEnd(f, s.size, size), min(s.size, size)), read: &l.rec.BytesRead}
	if covered && s.size == 0 { // it was empty when the state was written
		s.segInfo = segInfo{baseOffset: s.baseOffset, maxTS: -1, maxTSOffset: -1}
		l.segs = l.segs[:len(l.segs)-1]
		covered = false
	}
	h, err := t.header()
	switch {
	case errors.Is(err, errBadFrame) && !covered && last:
		return l.recoverHeadless(s, t, err)
	case err != nil:
		return asCorrupt(err)
	}
	if h.boot == l.o.BootID && h.boot != "" {
		l.rec.SameBoot = true
		l.state.foundThisBoot()
	}
	if covered {
		if h.id != s.id || size < s.size {
			return fmt.Errorf("%w: %d bytes of segment %x where %d of %x are known", ErrCorrupt, size, h.id, s.size, s.id)
		}
	} else if err := l.enter(s, h, t.headerSize); err != nil {
		return err
	}
	l.recent.clear()
	if err := l.replayIndex(s, f, size); err != nil {
		return asCorrupt(err)
	}
	return l.recoverTail(s, t, last)
}

// enter adds a segment with a valid header to the in-memory view.
func (l *Log) enter(s *seg, h fileHeader, headerSize int64) error {
	if h.baseOffset != s.baseOffset {
		return fmt.Errorf("%w: the header says segment %d", ErrCorrupt, h.baseOffset)
	}
	if l.nextIndex != 0 && (h.firstIndex != l.nextIndex || h.baseOffset != l.nextOffset || h.prevTerm != l.lastTerm()) {
		return fmt.Errorf("%w: it begins with entry %d, offset %d after term %d; expected %d, %d, %d", ErrCorrupt,
			h.firstIndex, h.baseOffset, h.prevTerm, l.nextIndex, l.nextOffset, l.lastTerm())
	}
	if h.firstIndex == 0 {
		return fmt.Errorf("%w: it begins with entry 0", ErrCorrupt)
	}
	s.segInfo = segInfo{
		baseOffset: h.baseOffset, firstIndex: h.firstIndex, prevTerm: h.prevTerm, id: h.id, created: h.created,
		size: headerSize, headerSize: headerSize, nextOffset: h.baseOffset, nextIndex: h.firstIndex, maxTS: -1, maxTSOffset: -1,
	}
	if l.firstIndex == 0 {
		l.firstIndex, l.prevTerm = h.firstIndex, h.prevTerm
	}
	if len(l.segs) == 0 && l.startOffset < h.baseOffset {
		l.startOffset = h.baseOffset
	}
	l.nextIndex, l.nextOffset = h.firstIndex, h.baseOffset
	l.segs = append(l.segs, s)
	return nil
}

// recoverHeadless recovers a last segment without a valid header. The header is written with the first entries, so
// unless the file is corrupt, none of its entries was ever durable.
func (l *Log) recoverHeadless(s *seg, t *tail, cause error) error {
	if l.nextIndex != 0 && s.baseOffset != l.nextOffset {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause)
	}
	if l.nextIndex == 0 && s.baseOffset != 0 && len(l.segs) == 0 && !l.state.isWritten() {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause) // it is not a log's first segment, but no earlier one exists
	}
	known, err := l.indexedDurably(s)
	if err != nil {
		return err
	}
	if known {
		return fmt.Errorf("%w: %w, though entries of it were durable", ErrCorrupt, cause)
	}
	used, err := t.used(0)
	if err != nil {
		return err
	}
	s.prevTerm, s.firstIndex, s.nextIndex = l.lastTerm(), l.nextIndex, l.nextIndex
	s.id, s.created = rand.Uint64(), l.o.Now().UnixMilli()
	s.nextOffset, s.maxTS, s.maxTSOffset = s.baseOffset, -1, -1
	c := cursor{s: s, index: l.nextIndex, offset: s.baseOffset, maxTS: -1}
	if used > 0 {
		if err := l.checkTorn(t, c, cause); err != nil {
			return err
		}
		l.rec.TornBytes = used
		l.o.Logger.Info("truncated a torn write", "path", s.logPath(), "position", 0, "bytes", used)
	}
	if fileSize, err := t.f.Size(); err != nil || fileSize > 0 {
		if err := t.f.Truncate(0); err != nil {
			return err
		}
	}
	if err := l.o.Sync.Sync(Append{File: t.f}); err != nil {
		return err
	}
	s.headerSize = int64(len(l.header(s)))
	l.segs = append(l.segs, s)
	l.recent.clear() // the ring holds only entries of the active segment
	l.idx = indexWriter{s: s, lastPos: s.headerSize}
	return nil
}

// indexedDurably reports whether the index of s declares any entries durable. It does not need the segment's header,
// which is unreadable.
func (l *Log) indexedDurably(s *seg) (bool, error) {
	f, err := l.o.FS.OpenFile(s.indexPath(), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	b := make([]byte, recSize)
	if n, err := f.ReadAt(b, 0); n < recSize {
		return false, unlessEOF(err)
	}
	id := binary.BigEndian.Uint64(b[12:])
	if string(b) != string(indexHeader(id)) {
		return false, nil
	}
	for i := 0; ; i++ {
		r, err := readRec(f, id, i)
		if errors.Is(err, ErrCorrupt) {
			return false, nil
		}
		if err != nil {
			return false, unlessEOF(err)
		}
		if r.kind == recDurable {
			return true, nil
		}
	}
}

// asCorrupt turns errBadFrame into ErrCorrupt, for places where a valid frame must exist. Other errors are unchanged.
func asCorrupt(err error) error {
	if errors.Is(err, errBadFrame) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

func unlessEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// replayIndex adds the entries that the index marks as durable beyond the state file, and resumes l.idx after them.
func (l *Log) replayIndex(s *seg, f vfs.File, size int64) error {
	n, kept, mark, err := l.openIndex(s)
	if err != nil {
		return err
	}
	var seen []indexRec // the non-batch frames since the last recDurable record
	prev := int64(0)
	buf := make([]byte, 0, 128*recSize)
	for i := kept; i < n; i++ {
		if len(buf) == 0 {
			buf = buf[:min(128, n-i)*recSize]
			l.rec.BytesRead += int64(len(buf))
			if k, err := l.idx.f.ReadAt(buf, int64(i+1)*recSize); k < len(buf) {
				return fmt.Errorf("read index: %w", err)
			}
		}
		r, ok := parseRec(buf, s.id)
		buf = buf[recSize:]
		if len(buf) == 0 {
			buf = make([]byte, 0, 128*recSize)
		}
		if !ok || r.pos < prev || r.pos > size && r.kind != recDurable {
			break
		}
		prev = r.pos
		switch {
		case r.kind == recReserved && r.pos >= s.size: // the state file already covers earlier frames
			seen = append(seen, r)
		case r.kind == recDurable && r.pos > size:
			return fmt.Errorf("%w: %d bytes were durable, there are %d", ErrCorrupt, r.pos, size)
		case r.kind == recDurable:
			if r.pos > s.size {
				if err := l.replay(s, f, seen, r); err != nil {
					return err
				}
			}
			kept, mark, seen = i+1, r.cursor(s), seen[:0]
		}
	}
	return l.resumeIndex(s, n, kept, mark)
}

// replay adds entries to the in-memory view, up to the position that the index record end declares durable. The
// argument seen lists the index records of the non-batch frames among these entries.
func (l *Log) replay(s *seg, f vfs.File, seen []indexRec, end indexRec) error {
	// The index does not record the Raft term of the log's first batch, so read that term from the segment file.
	if len(l.terms) == 0 && end.index > s.nextIndex {
		_, err := walk(f, s.end(), end.pos, false, func(h *head) bool {
			l.noteTerm(h.Term, h.Index, h.BaseOffset)
			return false
		})
		if err != nil {
			return fmt.Errorf("first entry: %w", err)
		}
	}
	for _, r := range seen {
		var payload []byte
		if r.typ == Configuration || r.typ == Gap {
			var e Entry
			_, err := walk(f, r.cursor(s), end.pos, true, func(h *head) bool {
				e = h.clone()
				return false
			})
			if err == nil && r.typ == Gap {
				_, err = ParseGap(e)
			}
			if err != nil {
				return fmt.Errorf("%v at entry %d: %w", r.typ, r.index, err)
			}
			if r.typ == Gap {
				l.noteGapRun(&e)
				continue
			}
			payload = e.Payload
		}
		l.noteReserved(r.index, r.typ, payload)
		l.noteTerm(r.term, r.index, r.offset)
	}
	if end.maxTS > s.maxTS {
		s.maxTS, s.maxTSOffset = end.maxTS, -1
	}
	s.size, s.nextIndex, s.nextOffset = end.pos, end.index, end.offset
	l.nextIndex, l.nextOffset = end.index, end.offset
	return nil
}

// recoverTail verifies all frames from s.size on, truncates a torn write, and makes the rest durable.
func (l *Log) recoverTail(s *seg, t *tail, last bool) error {
	interval := l.config().IndexIntervalBytes
	durable := s.size
	if durable <= s.headerSize {
		durable = 0
	}
	for {
		more, err := t.continuesAt(s.size)
		if err != nil {
			return err
		}
		if !more {
			break
		}
		c := s.end()
		e, err := t.frame(c, l.lastTerm())
		if errors.Is(err, errBadFrame) {
			if err := l.tailEnd(s, t, c, last, err); err != nil {
				return err
			}
			break
		}
		if err != nil {
			return err
		}
		l.note(s, e, c.pos, interval)
		if len(l.idx.pending) >= maxPending {
			l.flushIndexLogged(nil)
		}
	}
	if l.distrusted {
		if err := t.rewrite(durable, s.size); err != nil {
			return err
		}
	}
	if err := l.o.Sync.Sync(Append{File: t.f, Len: int(s.size)}); err != nil {
		l.distrust()
		l.o.Sync.release(t.f)
		return fmt.Errorf("sync: %w", err)
	}
	if last && !l.markDue(s.size) {
		return nil
	}
	if s.size > l.idx.markPos {
		l.flushIndexLogged(l.mark())
	}
	if !last && l.idx.f != nil {
		err := errors.Join(l.idx.f.Sync(), l.idx.f.Close())
		l.idx.f = nil
		return err
	}
	return nil
}

// tailEnd handles an invalid frame at c. It may be the end of the data, a torn write that must be truncated, or
// corruption.
func (l *Log) tailEnd(s *seg, t *tail, c cursor, last bool, cause error) error {
	used, err := t.used(c.pos)
	if err != nil || used == 0 {
		return err // only preallocated zeros
	}
	if !last {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause)
	}
	if err := l.checkTorn(t, c, cause); err != nil {
		return err
	}
	if err := t.f.Truncate(c.pos); err != nil {
		return err
	}
	l.rec.TornBytes = used
	l.o.Logger.Info("truncated a torn write", "path", s.logPath(), "position", c.pos, "bytes", used, "cause", cause)
	return nil
}

// checkTorn returns ErrCorrupt if the invalid frame at c cannot be a torn write. That is the case if the frame was
// known to be durable, or if later data proves it. Without a reboot, any later valid frame is proof. After a power loss
// with Config.Fsync, the proof is a later append in the journal, or a valid frame more than maxUnsynced bytes later.
// After a power loss without Fsync there is no proof, because pages reach the disk in any order.
func (l *Log) checkTorn(t *tail, c cursor, cause error) error {
	if l.o.DurableIndex >= max(c.index, 1) {
		return fmt.Errorf("%w: %w, and entries up to %d were durable", ErrCorrupt, cause, l.o.DurableIndex)
	}
	from := c.pos + 1
	switch {
	case l.rec.SameBoot:
	case l.rec.Unsynced:
		return nil
	case l.name != "" && l.o.Sync.journal.wasDurable(l.name, c.s, c.pos):
		return fmt.Errorf("%w: %w, and the journal had later appends", ErrCorrupt, cause)
	default:
		from = c.pos + maxUnsynced
	}
	at, err := t.search(from, c, l.lastTerm())
	if err != nil {
		return err
	}
	if at >= 0 {
		return fmt.Errorf("%w: %w, and a valid frame follows at position %d", ErrCorrupt, cause, at)
	}
	return nil
}
