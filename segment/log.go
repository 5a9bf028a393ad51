package segment

import (
	"fmt"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/iolock"
)

// Log is the log of one partition replica. It is safe for concurrent use. Append, TruncateSuffix, AdvanceStart, Reset,
// Roll and Close are serialized, and do not block readers.
//
// Log orders the steps of each operation, and leaves the state to its parts. Only a part's own methods touch its
// fields. The locks are taken in the order compacting, wmu, view.mu.
type Log struct {
	env
	view
	rec Recovery

	// wmu serializes the writers, and guards the fields in this block.
	wmu      iolock.Mutex
	file     activeFile
	index    indexWriter
	state    stateFile
	onRoll   func(baseIndex uint64)
	flushing bool // a background flush has been started
	closed   bool

	backlog  backlogReader
	lastRead atomic.Int64 // the Unix time of the last read by offset, or 0

	compacting iolock.Mutex // serializes Compact
}

// newLog returns an empty log whose parts are connected. It does no I/O.
func newLog(o Options) *Log {
	l := &Log{o: o.withDefaults()}
	l.name = l.journalName()
	l.file = activeFile{env: &l.env, log: l}
	l.state = stateFile{env: &l.env}
	l.index = indexWriter{env: &l.env, view: &l.view}
	l.view.init(l.o.Now, o.ManyCommands)
	return l
}

func (l *Log) usable() error {
	if l.closed {
		return ErrClosed
	}
	if l.failed != nil {
		return fmt.Errorf("%w: %w", ErrFailed, l.failed)
	}
	if l.broken.Load() { // a background sync has failed, and is about to set l.failed
		return ErrFailed
	}
	return nil
}

// OnRoll registers f, which the writer calls after each roll with the first index of the new segment. All earlier
// entries are then in closed, synced segments, and the new segment is still empty. f must not call a method that
// writes. Register it before the first append.
func (l *Log) OnRoll(f func(baseIndex uint64)) {
	l.wmu.Lock()
	l.onRoll = f
	l.wmu.Unlock()
}

// Recovery describes what Open found.
type Recovery struct {
	Clean    bool // the log was closed by Close
	SameBoot bool // the machine has not rebooted since the log was last written
	// Unsynced means that entries may have been acknowledged before they were synced (Config.Fsync was off). Unless
	// Clean or SameBoot is set, the end of the log may be missing (safety rule 13).
	Unsynced  bool
	TornBytes int64 // bytes of a torn write that were truncated
	BytesRead int64
}

// Recovery returns what Open found.
func (l *Log) Recovery() Recovery { return l.rec }
