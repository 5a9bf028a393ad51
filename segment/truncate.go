package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// TruncateSuffix durably removes the entry with the given index and all later entries (safety rule 9). If the index is
// below FirstIndex, it removes all entries.
//
// The order of its steps makes a crash harmless: it updates the state file, deletes the later segments (newest first),
// truncates the index, and then truncates the log file. Entries may reappear after a crash only if TruncateSuffix had
// not returned. After a truncation, an existing Range may contain different entries. So a reader beyond the high
// watermark must check the epoch, offset and CRC of what it reads.
func (l *Log) TruncateSuffix(first uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}

	// Find the frame at which to cut.
	first = max(first, l.view.FirstIndex())
	if next := l.view.next().index; next == 0 || first >= next {
		return nil
	}
	c, err := l.locateIndex(first)
	if err != nil {
		return fmt.Errorf("segment: truncate at %d: %w", first, err)
	}
	if c.index != first { // a gap is committed, and is never truncated
		return fmt.Errorf("%w: truncate at %d, inside a gap that begins at %d", ErrInvalid, first, c.index)
	}

	// The state file must cover only durable entries, and a replay of the journal must not restore the truncated ones
	// (safety rule 9). The journal may forget only what the file itself has durably.
	journaled := l.name != "" && l.o.Sync.journal.mayContain(l.name)
	if journaled || (c.s == l.view.active() && l.view.syncedPos() < c.pos) {
		if err := l.syncActive(); err != nil {
			return err
		}
	}
	if journaled {
		if err := l.forgetJournaled(); err != nil {
			return l.fail("truncate", err)
		}
	}

	// Hide the entries from readers, and then from the next Open. From here on, any error fails the log.
	start := l.view.StartOffset()
	behind := l.view.dropTail(c)
	if !l.state.allowsTruncation(first) || l.view.StartOffset() != start {
		if err := l.state.save(l.view.stateAt(c)); err != nil {
			return l.fail("truncate", err)
		}
	}
	l.state.checkTruncation(first)

	// Delete the later segments, newest first, so that a crash leaves no hole.
	if len(behind) > 0 {
		l.closeActive()
		for _, b := range slices.Backward(behind) {
			if err := l.remove(b); err != nil {
				return l.fail("truncate", err)
			}
		}
	}

	// Cut the index before the log, so that no mark points beyond the end.
	if err := l.index.take(c.s); err != nil {
		return l.fail("truncate index", err)
	}
	if err := l.openActive(first); err != nil {
		return l.fail("truncate", err)
	}
	if err := l.file.truncate(c.pos); err != nil {
		return err
	}
	l.view.markTruncated(c.pos)
	return nil
}

// closeActive releases the files of an active segment that is about to be deleted.
func (l *Log) closeActive() {
	l.index.close()
	l.index.forget()
	l.view.setIndexing(nil, nil, 0)
	l.file.unpin()
}

// remove durably deletes a segment's files.
func (l *Log) remove(s *seg) error {
	s.setGone()
	if err := vfs.Remove(l.o.FS, s.indexPath()); err != nil {
		return err
	}
	if err := vfs.Remove(l.o.FS, s.logPath()); err != nil {
		return err
	}
	return l.o.FS.SyncDir(l.o.Dir)
}

// AdvanceStart durably moves the log start to offset, for retention and DeleteRecords. It deletes the closed segments
// entirely below offset, after Config.FileDeleteDelay, and FirstIndex moves to the first remaining segment. The active
// segment is never deleted, so call Roll first to include it.
//
// The argument first is the expected new FirstIndex, or 0 to accept any. If compaction has merged the segment that
// began there, the error is ErrMoved.
func (l *Log) AdvanceStart(offset int64, first uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}

	// Find the segments to delete.
	if end := l.view.next().offset; offset > end {
		return fmt.Errorf("%w: log start %d beyond the end %d", ErrNotFound, offset, end)
	}
	if offset <= l.view.StartOffset() {
		return nil
	}
	gone, following := l.view.segmentsBelow(offset)
	if first > 0 && following != first {
		return ErrMoved
	}

	// The state file makes the new start durable.
	before := l.view.advanceStart(offset, len(gone))
	st := l.view.stateAt(l.view.durableEnd())
	err := l.state.save(st)
	// Free some space by deleting the indexes of the expiring segments, which could be rebuilt.
	if isFull(err) && !l.state.contentUnknown() {
		for _, s := range gone {
			if rerr := vfs.Remove(l.o.FS, s.indexPath()); rerr != nil {
				l.o.Logger.Warn("index not deleted", "path", s.indexPath(), "error", rerr)
			}
		}
		err = l.state.save(st)
	}
	if err != nil && len(gone) > 0 && l.state.contentUnknown() {
		return l.fail("move log start", err)
	}
	if err != nil { // the state file is unchanged, so roll back
		l.view.restoreStart(before)
		return err
	}

	// The files are no longer part of the log.
	delay := l.config().FileDeleteDelay
	for _, s := range gone {
		s.setGone()
		if err := l.retire(s, delay); err != nil { // the next Open deletes any leftovers
			l.o.Logger.Warn("segment not deleted", "path", s.logPath(), "error", err)
		}
	}
	return nil
}

// retire renames a segment's files, so that a directory listing shows that they are no longer part of the log, and
// removes them after the delay. This need not be durable: Open deletes files before the first segment in the state
// file.
func (l *Log) retire(s *seg, delay time.Duration) error {
	fsys := l.o.FS
	var names []string
	for _, name := range []string{s.indexPath(), s.logPath()} {
		err := fsys.Rename(name, name+deletedSuffix)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		names = append(names, name+deletedSuffix)
	}
	del := func() {
		for _, name := range names {
			_ = fsys.Remove(name) // Open removes it if this fails
		}
	}
	if delay <= 0 {
		del()
	} else {
		time.AfterFunc(delay, del)
	}
	return nil
}

// Reset durably empties the log. The arguments give the index and offset of the next entry, and the term of the entry
// before it. Reset is used to discard a log that differs from the leader's (safety rule 6), and to install a
// checkpoint. It first sets a flag in the state file, so that Open finishes the reset after a crash.
func (l *Log) Reset(next uint64, offset int64, prevTerm uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if l.closed {
		return ErrClosed
	}
	if next == 0 || offset < 0 {
		return fmt.Errorf("%w: reset to index %d, offset %d", ErrInvalid, next, offset)
	}
	st := &state{
		flags: stateResetting, startOffset: offset, firstIndex: next, prevTerm: prevTerm, nextIndex: next,
		nextOffset: offset, lastTerm: prevTerm, boot: l.o.BootID, noCommands: l.view.omitsCommands(),
	}
	if err := l.state.write(st); err != nil {
		return l.fail("reset", err)
	}
	if err := l.forgetJournaled(); err != nil {
		return l.fail("reset", err)
	}
	if l.view.active() != nil {
		l.closeActive()
	}
	l.index.forget()
	l.view.reset(next, offset, prevTerm)
	if err := l.state.finishReset(st); err != nil {
		return l.fail("reset", err)
	}
	l.failed = nil // the files that failed are deleted
	l.broken.Store(false)
	return nil
}
