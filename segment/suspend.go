package segment

// New returns an empty log without touching the disk. The caller must create o.Dir, which must not hold a log, before
// the first append.
func New(o Options) *Log { return newLog(o) }

// Suspend makes the log durable, and releases its files, its preallocated space and its caches. The log stays usable:
// readers open the files while they read, and the next write opens them again.
//
// If appends were acknowledged before they were synced, Suspend also records a clean shutdown, so that a power loss
// does not make the log suspect (safety rule 13). Otherwise it syncs only what the journal has made durable.
func (l *Log) Suspend() error {
	if err := l.Sync(); err != nil {
		return err
	}
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	defer l.view.dropCaches()
	defer l.closeFiles()
	s := l.view.active()
	switch {
	case s == nil:
		return nil
	case l.state.saysUnsynced():
		if err := l.openActive(l.view.next().index); err != nil {
			return err
		}
		if err := l.sealActive(); err != nil {
			return err
		}
		return l.state.saveClean(l.view.stateAt(s.end()))
	case l.file.isOpen():
		if err := l.syncJournaled(); err != nil {
			return err
		}
		return l.file.releaseSpace()
	}
	return nil
}

// syncJournaled syncs the active segment if the journal still has to. That must happen before the file is closed,
// because Linux may forget a write error of a closed file. The journal's own sync would then succeed, and the only good
// copy would be overwritten (safety rule 10). wmu must be held.
func (l *Log) syncJournaled() error {
	if l.name == "" || !l.o.Sync.journal.isDirty(l.name) {
		return nil
	}
	if err := l.syncActive(); err != nil {
		return err
	}
	l.o.Sync.journal.clean(l.name)
	return nil
}
