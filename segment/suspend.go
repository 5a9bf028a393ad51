package segment

// New returns an empty log without touching the disk. The caller must create o.Dir, which must not hold a log, before
// the first append.
func New(o Options) *Log {
	l := &Log{o: o.withDefaults()}
	l.noCommands.Store(o.ManyCommands)
	l.name = l.journalName()
	return l
}

// Suspend makes the log durable, and releases its files, its preallocated space and its caches. The log stays usable:
// readers open the files while they read, and the next write opens them again.
//
// If appends were acknowledged before they were synced, Suspend also records a clean shutdown, so that a power loss
// does not make the log suspect (safety rule 13). Otherwise the appends are already durable, and it needs no sync.
func (l *Log) Suspend() error {
	if err := l.Sync(); err != nil {
		return err
	}
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	defer l.dropCaches()
	defer l.closeFiles()
	s := l.active()
	switch {
	case s == nil:
		return nil
	case l.persisted.unsynced:
		if err := l.openActive(l.nextIndex); err != nil {
			return err
		}
		if err := l.sealActive(); err != nil {
			return err
		}
		return l.writeState(l.stateAt(s.end(), stateClean))
	case l.file != nil:
		return l.releaseSpace()
	}
	return nil
}

// dropCaches frees the memory that only speeds up access to recent entries. wmu must be held.
func (l *Log) dropCaches() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = ring{}
}
