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
// completely. The argument covered is true if the state file lists the segment, so that s is already in the view. Only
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
		l.view.forgetEmptySegment()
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
	} else if err := l.view.enter(s, h, t.headerSize); err != nil {
		return err
	}
	l.view.forgetRecent()
	if err := l.replayIndex(s, f, size); err != nil {
		return asCorrupt(err)
	}
	return l.recoverTail(s, t, last)
}

// recoverHeadless recovers a last segment without a valid header. The header is written with the first entries, so
// unless the file is corrupt, none of its entries was ever durable.
func (l *Log) recoverHeadless(s *seg, t *tail, cause error) error {
	next := l.view.next()
	if next.index != 0 && s.baseOffset != next.offset {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause)
	}
	if next.index == 0 && s.baseOffset != 0 && l.view.active() == nil && !l.state.isWritten() {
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
	s.prevTerm, s.firstIndex, s.nextIndex = l.view.lastTerm(), next.index, next.index
	s.id, s.created = rand.Uint64(), l.o.Now().UnixMilli()
	s.nextOffset, s.maxTS, s.maxTSOffset = s.baseOffset, -1, -1
	c := cursor{s: s, index: next.index, offset: s.baseOffset, maxTS: -1}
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
	s.headerSize = int64(len(l.header(s, s.firstIndex)))
	l.index.forget()
	l.view.addSegment(s)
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

// replayIndex adds the entries that the index marks as durable beyond the state file, and resumes the index after them.
func (l *Log) replayIndex(s *seg, f vfs.File, size int64) error {
	n, kept, mark, err := l.index.open(s)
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
			if k, err := l.index.readRecords(buf, i); k < len(buf) {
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
	return l.index.resume(s, n, kept, mark)
}

// replay adds entries to the in-memory view, up to the position that the index record end declares durable. The
// argument seen lists the index records of the non-batch frames among these entries.
func (l *Log) replay(s *seg, f vfs.File, seen []indexRec, end indexRec) error {
	// The index does not record the Raft term of the log's first batch, so read that term from the segment file.
	if !l.view.hasTerms() && end.index > s.nextIndex {
		_, err := walk(f, s.end(), end.pos, false, func(h *head) bool {
			l.view.noteTerm(h.Term, h.Index, h.BaseOffset)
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
				l.view.noteGapRun(&e)
				continue
			}
			payload = e.Payload
		}
		l.view.noteReserved(r.index, r.typ, payload)
		l.view.noteTerm(r.term, r.index, r.offset)
	}
	l.view.skipTo(s, end)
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
		e, err := t.frame(c, l.view.lastTerm())
		if errors.Is(err, errBadFrame) {
			if err := l.tailEnd(s, t, c, last, err); err != nil {
				return err
			}
			break
		}
		if err != nil {
			return err
		}
		l.view.note(s, e, c.pos, interval)
		if l.index.isCrowded() {
			l.index.flushLogged(nil)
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
	if last && !l.index.markDue(s.size) {
		return nil
	}
	if !l.index.isMarked(s.size) {
		l.index.flushLogged(l.view.mark())
	}
	if !last {
		return l.index.syncAndClose()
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
	at, err := t.search(from, c, l.view.lastTerm())
	if err != nil {
		return err
	}
	if at >= 0 {
		return fmt.Errorf("%w: %w, and a valid frame follows at position %d", ErrCorrupt, cause, at)
	}
	return nil
}
