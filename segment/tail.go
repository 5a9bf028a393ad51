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
func (rc *recovery) recoverSegment(s *seg, covered, last bool) error {
	f, err := s.pin(rc.o.FS)
	if err != nil {
		return err
	}
	defer s.unpin()
	size, err := f.Size()
	if err != nil {
		return err
	}

	// Call DataEnd before any read, because the file system reports a hole as data once it has been read.
	dataEnd := max(vfs.DataEnd(f, s.size, size), min(s.size, size))
	t := &tail{f: f, size: size, hole: size - dataEnd, read: &rc.found.BytesRead}

	// The header must be the one that the state file knows, or must continue the log.
	if covered && s.size == 0 { // it was empty when the state was written
		rc.view.forgetEmptySegment()
		covered = false
	}
	h, err := t.header()
	switch {
	case errors.Is(err, errBadFrame) && !covered && last:
		return rc.recoverHeadless(s, t, err)
	case err != nil:
		return asCorrupt(err)
	}
	if h.boot == rc.o.BootID && h.boot != "" {
		rc.found.SameBoot = true
		rc.state.foundThisBoot()
	}
	if covered {
		if h.id != s.id || size < s.size {
			return fmt.Errorf("%w: %d bytes of segment %x where %d of %x are known", ErrCorrupt, size, h.id, s.size, s.id)
		}
	} else if err := rc.view.enter(s, h, t.headerSize); err != nil {
		return err
	}

	// Trust what the index marks as durable, and verify the rest.
	rc.view.forgetRecent()
	if err := rc.replayIndex(s, f, size); err != nil {
		return asCorrupt(err)
	}
	return rc.recoverTail(s, t, last)
}

// recoverHeadless recovers a last segment without a valid header. The header is written with the first entries, so
// unless the file is corrupt, none of its entries was ever durable.
func (rc *recovery) recoverHeadless(s *seg, t *tail, cause error) error {
	// The file must be where a new segment would be, and must never have been synced with entries.
	next := rc.view.next()
	if next.index != 0 && s.baseOffset != next.offset {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause)
	}
	if next.index == 0 && s.baseOffset != 0 && rc.view.active() == nil && !rc.state.isWritten() {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause) // it is not a log's first segment, but no earlier one exists
	}
	known, err := rc.indexedDurably(s)
	if err != nil {
		return err
	}
	if known {
		return fmt.Errorf("%w: %w, though entries of it were durable", ErrCorrupt, cause)
	}

	// Whatever it contains must be a torn write.
	used, err := t.used(0)
	if err != nil {
		return err
	}
	s.prevTerm, s.firstIndex, s.nextIndex = rc.view.lastTerm(), next.index, next.index
	s.id, s.created = rand.Uint64(), rc.o.Now().UnixMilli()
	s.nextOffset, s.maxTS, s.maxTSOffset = s.baseOffset, -1, -1
	c := cursor{s: s, index: next.index, offset: s.baseOffset, maxTS: -1}
	if used > 0 {
		if err := rc.checkTorn(t, c, cause); err != nil {
			return err
		}
		rc.found.TornBytes = used
		rc.o.Logger.Info("truncated a torn write", "path", s.logPath(), "position", 0, "bytes", used)
	}

	// It becomes an empty active segment.
	if fileSize, err := t.f.Size(); err != nil || fileSize > 0 {
		if err := t.f.Truncate(0); err != nil {
			return err
		}
	}
	if err := rc.o.Sync.Sync(Append{File: t.f}); err != nil {
		return err
	}
	s.headerSize = int64(len(rc.header(s, s.firstIndex)))
	rc.index.forget()
	rc.view.addSegment(s)
	return nil
}

// indexedDurably reports whether the index of s declares any entries durable. It does not need the segment's header,
// which is unreadable.
func (rc *recovery) indexedDurably(s *seg) (bool, error) {
	f, err := rc.o.FS.OpenFile(s.indexPath(), os.O_RDONLY, 0)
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
func (rc *recovery) replayIndex(s *seg, f vfs.File, size int64) error {
	n, kept, mark, err := rc.index.open(s)
	if err != nil {
		return err
	}
	var seen []indexRec // the non-batch frames since the last recDurable record
	prev := int64(0)
	buf := make([]byte, 0, 128*recSize)
	for i := kept; i < n; i++ {
		if len(buf) == 0 {
			buf = buf[:min(128, n-i)*recSize]
			rc.found.BytesRead += int64(len(buf))
			if k, err := rc.index.readRecords(buf, i); k < len(buf) {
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
				if err := rc.replay(s, f, seen, r); err != nil {
					return err
				}
			}
			kept, mark, seen = i+1, r.cursor(s), seen[:0]
		}
	}
	return rc.index.resume(s, n, kept, mark)
}

// replay adds entries to the in-memory view, up to the position that the index record end declares durable. The
// argument seen lists the index records of the non-batch frames among these entries.
func (rc *recovery) replay(s *seg, f vfs.File, seen []indexRec, end indexRec) error {
	// The index does not record the Raft term of the log's first batch, so read that term from the segment file.
	if !rc.view.hasTerms() && end.index > s.nextIndex {
		_, err := walk(f, s.end(), end.pos, false, func(h *head) bool {
			rc.view.noteTerm(h.Term, h.Index, h.BaseOffset)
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
				rc.view.noteGapRun(&e)
				continue
			}
			payload = e.Payload
		}
		rc.view.noteReserved(r.index, r.typ, payload)
		rc.view.noteTerm(r.term, r.index, r.offset)
	}
	rc.view.skipTo(s, end)
	return nil
}

// recoverTail verifies all frames from s.size on, truncates a torn write, and makes the rest durable.
func (rc *recovery) recoverTail(s *seg, t *tail, last bool) error {
	interval := rc.config().IndexIntervalBytes
	durable := s.size
	if durable <= s.headerSize {
		durable = 0
	}

	// Add frames up to the first invalid one.
	for {
		more, err := t.continuesAt(s.size)
		if err != nil {
			return err
		}
		if !more {
			break
		}
		c := s.end()
		e, err := t.frame(c, rc.view.lastTerm())
		if errors.Is(err, errBadFrame) {
			if err := rc.tailEnd(s, t, c, last, err); err != nil {
				return err
			}
			break
		}
		if err != nil {
			return err
		}
		rc.view.note(s, e, c.pos, interval)
		if rc.index.isCrowded() {
			rc.index.flushLogged(nil)
		}
	}

	// Frames that are only in the page cache must not count as stored (safety rule 8).
	if rc.distrusted {
		if err := t.rewrite(durable, s.size); err != nil {
			return err
		}
	}
	if err := rc.o.Sync.Sync(Append{File: t.f, Len: int(s.size)}); err != nil {
		rc.distrust()
		rc.o.Sync.release(t.f)
		return fmt.Errorf("sync: %w", err)
	}

	// A mark spares the next start this work. The index of a closed segment must be complete.
	if last && !rc.index.markDue(s.size) {
		return nil
	}
	if !rc.index.isMarked(s.size) {
		rc.index.flushLogged(rc.view.mark())
	}
	if !last {
		return rc.index.syncAndClose()
	}
	return nil
}

// tailEnd handles an invalid frame at c. It may be the end of the data, a torn write that must be truncated, or
// corruption.
func (rc *recovery) tailEnd(s *seg, t *tail, c cursor, last bool, cause error) error {
	used, err := t.used(c.pos)
	if err != nil || used == 0 {
		return err // only preallocated zeros
	}
	if !last {
		return fmt.Errorf("%w: %w", ErrCorrupt, cause)
	}
	if err := rc.checkTorn(t, c, cause); err != nil {
		return err
	}
	if err := t.f.Truncate(c.pos); err != nil {
		return err
	}
	rc.found.TornBytes = used
	rc.o.Logger.Info("truncated a torn write", "path", s.logPath(), "position", c.pos, "bytes", used, "cause", cause)
	return nil
}

// checkTorn returns ErrCorrupt if the invalid frame at c cannot be a torn write. That is the case if the frame was
// known to be durable, or if later data proves it. Without a reboot, any later valid frame is proof. After a power loss
// with Config.Fsync, the proof is a later append in the journal, or a valid frame more than maxUnsynced bytes later.
// After a power loss without Fsync there is no proof, because pages reach the disk in any order.
func (rc *recovery) checkTorn(t *tail, c cursor, cause error) error {
	if rc.o.DurableIndex >= max(c.index, 1) {
		return fmt.Errorf("%w: %w, and entries up to %d were durable", ErrCorrupt, cause, rc.o.DurableIndex)
	}
	from := c.pos + 1
	switch {
	case rc.found.SameBoot:
	case rc.found.Unsynced:
		return nil
	case rc.name != "" && rc.o.Sync.journal.wasDurable(rc.name, c.s, c.pos):
		return fmt.Errorf("%w: %w, and the journal had later appends", ErrCorrupt, cause)
	default:
		from = c.pos + maxUnsynced
	}
	at, err := t.search(from, c, rc.view.lastTerm())
	if err != nil {
		return err
	}
	if at >= 0 {
		return fmt.Errorf("%w: %w, and a valid frame follows at position %d", ErrCorrupt, cause, at)
	}
	return nil
}
