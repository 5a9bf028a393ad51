package segment

import (
	"cmp"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
)

// Log is the log of one partition replica. It is safe for concurrent use. Append, TruncateSuffix, AdvanceStart, Reset,
// Roll and Close are serialized, and do not block readers.
type Log struct {
	env
	rec Recovery

	// wmu serializes the writers, and guards the following fields up to and including the field distrusted.
	wmu      iolock.Mutex
	file     activeFile
	idx      indexWriter
	state    stateFile
	onRoll   func(baseIndex uint64)
	flushing bool // a background flush has been started
	closed   bool
	// distrusted means that Open found the file that l.distrust creates: a write or sync has failed since the machine
	// booted.
	distrusted bool

	// mu guards the in-memory view of the log, in the following fields. It is never held during I/O. Changes also
	// require wmu, so the writer may read these fields without mu.
	mu          sync.RWMutex
	segs        []*seg
	firstIndex  uint64 // 0: the log never had an entry
	prevTerm    uint64 // the term of entry firstIndex-1
	nextIndex   uint64 // 0: the first append may have any index
	nextOffset  int64
	startOffset int64
	synced      int64     // the active segment is durable up to this position
	flushed     time.Time // everything appended before this time is durable
	terms       []termStart
	runs        []run
	noCommands  atomic.Bool  // l.runs omits commands (Options.ManyCommands, ExpectCommands); never unset
	emptyEnd    atomic.Int64 // the offset after the last known empty batch (read_empty.go)
	configs     []configEntry
	recent      ring
	hints       hints
	generation  uint64 // counts truncations and resets
	swaps       uint64 // counts replacements of segments by compaction
	cleaned     Cleaned

	backlog  backlogReader
	lastRead atomic.Int64 // the Unix time of the last read by offset, or 0

	compacting iolock.Mutex // serializes Compact; taken before wmu
}

// newLog returns an empty log whose parts are connected. It does no I/O.
func newLog(o Options) *Log {
	l := &Log{env: env{o: o.withDefaults()}}
	l.name = l.journalName()
	l.file = activeFile{env: &l.env, log: l}
	l.state = stateFile{env: &l.env}
	l.noCommands.Store(o.ManyCommands)
	return l
}

// active returns the last segment, or nil. wmu or mu must be held.
func (l *Log) active() *seg {
	if n := len(l.segs); n > 0 {
		return l.segs[n-1]
	}
	return nil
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

// FirstIndex returns the index of the first entry. It is 0 if the log never had an entry, and LastIndex+1 if all
// entries were deleted.
func (l *Log) FirstIndex() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.firstIndex
}

// LastIndex returns the index of the last entry, or 0 if the log never had one.
func (l *Log) LastIndex() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.lastIndex()
}

func (l *Log) lastIndex() uint64 {
	return max(l.nextIndex, 1) - 1
}

// StartOffset returns the lowest offset that may be read.
func (l *Log) StartOffset() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.startOffset
}

// NextOffset returns the offset that the next record gets.
func (l *Log) NextOffset() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.nextOffset
}

// Term returns the term of an entry or of FirstIndex-1. It does no I/O.
func (l *Log) Term(index uint64) (uint64, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.term(index)
}

func (l *Log) term(index uint64) (uint64, bool) {
	if l.firstIndex > 0 && index == l.firstIndex-1 {
		return l.prevTerm, index > 0
	}
	if index < l.firstIndex || index >= l.nextIndex || index == 0 {
		return 0, false
	}
	i := sort.Search(len(l.terms), func(i int) bool { return l.terms[i].index > index })
	if i == 0 {
		return 0, false
	}
	return l.terms[i-1].term, true
}

// lastTerm returns the term at the end of the log. wmu or mu must be held.
func (l *Log) lastTerm() uint64 {
	if n := len(l.terms); n > 0 {
		return l.terms[n-1].term
	}
	return l.prevTerm
}

// Type returns the type of an entry, and the payload if it is a configuration. It does no I/O. With
// Options.ManyCommands, a command is reported as a Batch.
func (l *Log) Type(index uint64) (t Type, payload []byte, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if index < l.firstIndex || index >= l.nextIndex || index == 0 {
		return 0, nil, false
	}
	i := sort.Search(len(l.runs), func(i int) bool { return l.runs[i].first > index })
	if i == 0 || index-l.runs[i-1].first >= uint64(l.runs[i-1].n) {
		return Batch, nil, true
	}
	t = l.runs[i-1].typ
	if t == Configuration {
		_, payload = l.configurationAt(index)
	}
	return t, payload, true
}

// ConfigurationAt returns the last configuration at or below index, or 0 and nil. The last configuration before
// FirstIndex is still available, because it is kept in memory and in the state file.
func (l *Log) ConfigurationAt(index uint64) (at uint64, payload []byte) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.configurationAt(index)
}

func (l *Log) configurationAt(index uint64) (uint64, []byte) {
	i := sort.Search(len(l.configs), func(i int) bool { return l.configs[i].index > index })
	if i == 0 {
		return 0, nil
	}
	return l.configs[i-1].index, l.configs[i-1].payload
}

// Segment describes one segment file.
type Segment struct {
	Path                   string
	BaseOffset, NextOffset int64
	FirstIndex, LastIndex  uint64
	Size                   int64 // bytes of frames, without preallocated space
	MaxTimestamp           int64 // -1: no batches
	Created                time.Time
	FirstAppend            time.Time // when the first batch arrived; Created if that was before the log was opened
	Active                 bool
}

// Segments lists the segments in order, the active one last.
func (l *Log) Segments() []Segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	out := make([]Segment, len(l.segs))
	for i, s := range l.segs {
		out[i] = Segment{
			Path: s.logPath(), BaseOffset: s.baseOffset, NextOffset: s.nextOffset, FirstIndex: s.firstIndex,
			LastIndex: max(s.nextIndex, 1) - 1, Size: s.size, MaxTimestamp: s.maxTS, Created: time.UnixMilli(s.created),
			Active: i == len(l.segs)-1,
		}
		out[i].FirstAppend = cmp.Or(s.firstAppend, out[i].Created)
	}
	return out
}

// Expired reports whether the oldest segment is closed and lies entirely below offset.
func (l *Log) Expired(offset int64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.segs) > 1 && l.segs[1].baseOffset <= offset
}

// RecordlessSize returns the size of the active segment if it has no records, and otherwise 0. Such a segment cannot be
// closed.
func (l *Log) RecordlessSize() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if s := l.active(); s != nil && s.nextOffset == s.baseOffset {
		return s.size
	}
	return 0
}

// EndsWithin reports whether a closed segment ends at an offset in (from, to].
func (l *Log) EndsWithin(from, to int64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i := 0; i < len(l.segs)-1; i++ {
		if next := l.segs[i].nextOffset; next > from {
			return next <= to
		}
	}
	return false
}

// Size returns the total size of the segments.
func (l *Log) Size() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var n int64
	for _, s := range l.segs {
		n += s.size
	}
	return n
}

// OnRoll registers f, which the writer calls after each roll with the first index of the new segment. All earlier
// entries are then in closed, synced segments, and the new segment is still empty. f must not call a method that
// writes. Register it before the first append.
func (l *Log) OnRoll(f func(baseIndex uint64)) {
	l.wmu.Lock()
	l.onRoll = f
	l.wmu.Unlock()
}

// Durable reports whether the entries up to index are known to be on disk.
func (l *Log) Durable(index uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.active()
	return index < l.nextIndex && (s == nil || l.synced >= s.size || index < s.firstIndex)
}

// Flushed returns a time before which all appends are known to be on disk, or zero.
func (l *Log) Flushed() time.Time {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if s := l.active(); s == nil || l.synced >= s.size {
		return l.o.Now()
	}
	return l.flushed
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
