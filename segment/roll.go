package segment

import (
	"errors"
	"fmt"
	"io/fs"
)

// Roll closes the active segment if it has a batch, so that retention can delete it. On return the segment is durable,
// and the OnRoll function has been called.
func (l *Log) Roll() error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if s := l.view.active(); s == nil || s.nextOffset == s.baseOffset {
		return nil
	}
	if err := l.markUnclean(l.config()); err != nil {
		return err
	}
	return l.roll()
}

// roll closes the active segment and creates an empty one. On return the old segment is durable, its preallocated space
// is released, its index is complete, and the state file covers it. This costs four syncs.
func (l *Log) roll() error {
	if err := l.openActive(0); err != nil {
		return err
	}
	if err := l.sealActive(); err != nil {
		return err
	}
	old, next := l.view.active(), l.view.next()
	if err := l.create(next.index); err != nil {
		return err // the old segment stays active, and preallocates space again
	}
	if err := l.state.save(l.view.stateAt(old.end())); err != nil {
		// The previous state file is still valid. Recovery only takes longer.
		l.o.Logger.Warn("state not written", "dir", l.o.Dir, "error", err)
	}
	l.o.Logger.Debug("rolled segment", "dir", l.o.Dir, "base_offset", next.offset, "base_index", next.index)
	if l.onRoll != nil {
		l.onRoll(next.index)
	}
	return nil
}

// sealActive releases the active segment's preallocated space, and makes the segment and its index durable.
func (l *Log) sealActive() error {
	if err := l.file.releaseSpace(); err != nil {
		return err
	}
	if err := l.syncActive(); err != nil {
		return err
	}
	l.index.seal()
	return nil
}

// syncActive makes the active segment durable.
func (l *Log) syncActive() error {
	s := l.view.active()
	if err := l.openActive(s.nextIndex); err != nil {
		return err
	}
	begin := l.o.Now()
	if err := l.file.sync(l.view.syncedPos()); err != nil {
		return err
	}
	l.view.markSynced(s.size, begin)
	return nil
}

// Sync makes all appended entries durable.
func (l *Log) Sync() error {
	l.wmu.Lock()
	if err := l.usable(); err != nil {
		l.wmu.Unlock()
		return err
	}
	if !l.view.hasUnsynced() {
		l.wmu.Unlock()
		return nil
	}

	// Note what the sync will cover, and run it without wmu, so that appends continue meanwhile.
	s, from := l.view.active(), l.view.syncedPos()
	m, gen, begin := l.view.mark(), l.view.Generation(), l.o.Now()
	f, err := s.pin(l.o.FS)
	l.wmu.Unlock()
	if err != nil {
		return err
	}
	defer s.unpin()
	err = l.file.syncPinned(s, f, from, m.pos)

	// Record the result, unless the log was rolled, truncated or closed meanwhile, which synced it.
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err != nil {
		return l.fail("sync", err)
	}
	if l.closed || l.view.active() != s || l.view.Generation() != gen || l.view.syncedPos() >= m.pos {
		return nil
	}
	l.view.markSynced(m.pos, begin)
	if l.index.markDue(m.pos) {
		l.index.flushLogged(m)
	}
	return nil
}

// flushJournaled syncs the active segment. It must not take wmu, because a writer that waits for the journal may be
// waiting for this flush. Closed segments are already synced, and a deleted log needs nothing.
func (l *Log) flushJournaled() error {
	if _, err := l.o.FS.Stat(l.o.Dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if l.broken.Load() {
		return ErrFailed
	}
	s, end := l.view.syncedEnd()
	if s == nil {
		return nil
	}
	f, err := s.pin(l.o.FS)
	if errors.Is(err, ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return nil // a truncation removed the segment and synced the rest, or the log was deleted
	}
	if err != nil {
		return err
	}
	defer s.unpin()
	if err := l.file.syncPinned(s, f, end, end); err != nil {
		l.broken.Store(true)
		go func() {
			l.wmu.Lock()
			defer l.wmu.Unlock()
			_ = l.fail("sync", err)
		}()
		return err
	}
	return nil
}

// flushBackground runs Sync for the background flush, and schedules another one if necessary.
func (l *Log) flushBackground() {
	err := l.Sync()
	l.wmu.Lock()
	defer l.wmu.Unlock()
	l.flushing = false
	if err == nil && !l.closed && l.view.hasUnsynced() {
		l.o.Sync.scheduleFlush(l)
	}
}

// Abandon closes the files without recording a clean shutdown, so the next Open reports the same Recovery as the
// previous Open.
func (l *Log) Abandon() {
	l.o.Sync.forget(l)
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if !l.closed {
		l.closed = true
		l.closeFiles()
	}
}

// closeFiles closes the active segment and its index. wmu must be held.
func (l *Log) closeFiles() {
	l.index.close()
	l.file.close()
}

// Close syncs the log, releases preallocated space, records a clean shutdown, and closes the files. Existing ranges
// stay readable until they are released. For a failed log, Close records no clean shutdown and returns the log's error.
func (l *Log) Close() error {
	l.o.Sync.forget(l)
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	defer l.closeFiles()
	err := l.recordCleanStop()
	if err == nil && l.name != "" {
		l.o.Sync.journal.noteSealed(l)
	}
	return err
}

// recordCleanStop makes the log durable in its own files, and marks it as cleanly closed. wmu must be held.
func (l *Log) recordCleanStop() error {
	if l.failed != nil {
		return fmt.Errorf("segment: close: %w: %w", ErrFailed, l.failed)
	}
	if l.state.saysClean() || (l.view.active() == nil && !l.state.isWritten()) {
		return nil // nothing was changed, or nothing was ever written
	}
	if l.view.active() != nil {
		if err := l.openActive(l.view.next().index); err != nil {
			return err
		}
		if err := l.sealActive(); err != nil {
			return err
		}
	}
	c := l.view.next()
	if s := l.view.active(); s != nil {
		c = s.end()
	}
	return l.state.saveClean(l.view.stateAt(c))
}
