package segment

import "fmt"

// Roll closes the active segment if it has a batch, so that retention can delete it. On return the segment is durable,
// and the OnRoll function has been called.
func (l *Log) Roll() error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if s := l.active(); s == nil || s.nextOffset == s.baseOffset {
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
	old := l.active()
	if err := l.create(l.nextIndex); err != nil {
		return err // the old segment stays active, and preallocates space again
	}
	if err := l.state.save(l.stateAt(old.end())); err != nil {
		// The previous state file is still valid. Recovery only takes longer.
		l.o.Logger.Warn("state not written", "dir", l.o.Dir, "error", err)
	}
	l.o.Logger.Debug("rolled segment", "dir", l.o.Dir, "base_offset", l.nextOffset, "base_index", l.nextIndex)
	if l.onRoll != nil {
		l.onRoll(l.nextIndex)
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
	if l.idx.written == 0 && len(l.idx.pending) == 0 {
		return nil
	}
	err := l.flushIndex(l.mark())
	if err == nil {
		err = l.idx.f.Sync()
	}
	if err != nil {
		l.o.Logger.Warn("index not written", "dir", l.o.Dir, "error", err)
	}
	if l.idx.f != nil {
		_ = l.idx.f.Close() // the index can be rebuilt
		l.idx.f = nil
	}
	return nil
}

// syncActive makes the active segment durable.
func (l *Log) syncActive() error {
	s := l.active()
	if err := l.openActive(s.nextIndex); err != nil {
		return err
	}
	begin := l.o.Now()
	if err := l.file.sync(l.synced); err != nil {
		return err
	}
	l.mu.Lock()
	l.synced, l.flushed = s.size, begin
	l.mu.Unlock()
	return nil
}

// Sync makes all appended entries durable.
func (l *Log) Sync() error {
	l.wmu.Lock()
	if err := l.usable(); err != nil {
		l.wmu.Unlock()
		return err
	}
	s := l.active()
	if s == nil || l.synced >= s.size {
		l.wmu.Unlock()
		return nil
	}
	m, gen, begin := l.mark(), l.generation, l.o.Now()
	from := l.synced
	f, err := s.pin(l.o.FS)
	l.wmu.Unlock()
	if err != nil {
		return err
	}
	defer s.unpin()
	err = l.file.syncPinned(s, f, from, m.pos) // appends continue meanwhile

	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err != nil {
		return l.fail("sync", err)
	}
	if l.closed || l.active() != s || l.generation != gen || l.synced >= m.pos {
		return nil // the log was rolled, truncated or closed meanwhile, which synced it
	}
	l.mu.Lock()
	l.synced, l.flushed = m.pos, begin
	l.mu.Unlock()
	if l.markDue(m.pos) {
		l.flushIndexLogged(m)
	}
	return nil
}

// flushBackground runs Sync for the background flush, and schedules another one if necessary.
func (l *Log) flushBackground() {
	err := l.Sync()
	l.wmu.Lock()
	defer l.wmu.Unlock()
	l.flushing = false
	if err == nil && !l.closed && l.active() != nil && l.synced < l.active().size {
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
	if l.idx.f != nil {
		_ = l.idx.f.Close()
		l.idx.f = nil
	}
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
	if l.state.saysClean() || (l.active() == nil && !l.state.isWritten()) {
		return nil // nothing was changed, or nothing was ever written
	}
	if l.active() != nil {
		if err := l.openActive(l.nextIndex); err != nil {
			return err
		}
		if err := l.sealActive(); err != nil {
			return err
		}
	}
	c := cursor{index: l.nextIndex, offset: l.nextOffset}
	if s := l.active(); s != nil {
		c = s.end()
	}
	return l.state.saveClean(l.stateAt(c))
}
