package segment

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/internal/timerslack"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// flushInterval and flushBytes limit how much a log leaves unsynced with flush.policy=replicated.
const (
	flushInterval = time.Second
	flushBytes    = 1 << 20
)

// Syncer makes the appends of all logs on a broker durable, so that partitions can share syncs. It syncs a limited
// number of files at a time. If it has a journal, small appends are written to that instead, and their files are synced
// later.
type Syncer struct {
	// OnSync receives the duration of each file sync, including failed ones. It may be called concurrently. Set it
	// before the first sync.
	OnSync func(time.Duration)

	slots       chan struct{}
	journal     *Journal
	journalFrom int32

	tiny    *rate.Limiter // runs out during a steady load of tiny appends
	waiting atomic.Int32  // number of appends that are waiting to become durable

	pressure *syncPressure

	mu    sync.Mutex
	files map[vfs.File]*fileSync
	dirty map[*Log]bool // waiting for the background flush
	timer *time.Timer   // running while the map dirty is not empty

	syncs, waits, nanos, failures atomic.Uint64
}

// fileSync coordinates the syncs of one file: at most one sync is running and one is waiting. A caller that arrives
// during a sync joins the waiting sync, because only a sync that starts after a write covers that write.
//
// After a failed sync, all later syncs of the file fail too, because the kernel reports the error only once and marks
// the lost pages as clean (safety rule 8).
type fileSync struct {
	running bool
	next    *syncRound
	err     error
}

type syncRound struct {
	done chan struct{}
	err  error
}

// Append describes the bytes that one log has written.
type Append struct {
	File vfs.File
	Pos  int64
	Len  int
}

const (
	// journalFrom is how many appends must be waiting at once before the journal is created. An idle broker needs none.
	journalFrom = 4
	// The journal is also created for a steady load of more than tinyRate appends per second, of up to tinyBytes each.
	// Even a single such append is durable sooner there, because the journal's blocks need no allocation.
	tinyRate, tinyBytes = 200, 4 << 10
)

// UseJournal makes the Syncer use j for small appends. The second argument is how many appends must be waiting at once
// before the journal is first used (0: the default; negative: never). Regardless of that argument, logs recover their
// saved records from j when they are opened. Call UseJournal before opening any log.
func (s *Syncer) UseJournal(j *Journal, from int) {
	s.journal, s.journalFrom = j, int32(cmp.Or(from, journalFrom))
	j.onSync = s.OnSync
}

// syncAppend makes bytes durable that were just written to a, through the journal or by a sync of the file. Only a
// whole append is journaled, because a part may be rolled back (see activeFile.undo).
func (s *Syncer) syncAppend(a *activeFile, pos int64, data [][]byte, size int, whole bool) error {
	if a.deferSync() {
		return nil
	}
	defer timerslack.Busy() // deferred, because the goroutine may be on another thread after the wait
	if a.name == "" || s.journalFrom < 0 {
		return a.syncPiece(pos, size)
	}

	// Use the journal if the load is worth it. If the journal rejects the append, the file is synced after all.
	crowded := s.waiting.Add(1) >= s.journalFrom
	defer s.waiting.Add(-1)
	cheaper := whole && s.pressure.prefersJournal(size, crowded)
	if cheaper && (crowded || s.journal.inUse() || s.steady(a.env, size)) {
		if err := s.journal.append(a.journalRecord(pos, data, size)); err == nil {
			return nil
		}
	}
	return a.syncPiece(pos, size)
}

// syncSegment is Sync for a range of the segment g.
func (s *Syncer) syncSegment(g *seg, a Append) error {
	err := s.Sync(a)
	if err == nil {
		g.onDisk.Store(a.Pos + int64(a.Len))
	}
	return err
}

// steady counts an append, and reports whether it belongs to a load that is worth the journal's disk space.
func (s *Syncer) steady(log *env, size int) bool {
	return size <= tinyBytes && !s.tiny.Allow() && !log.config().DiskTight
}

// NewSyncer returns a Syncer that runs at most the given number of file syncs at once. 0 selects 16.
func NewSyncer(parallel int) *Syncer {
	if parallel <= 0 {
		parallel = 16
	}
	return &Syncer{
		tiny:  rate.NewLimiter(tinyRate, tinyRate),
		slots: make(chan struct{}, parallel),
		files: make(map[vfs.File]*fileSync),
		dirty: make(map[*Log]bool),

		pressure: newSyncPressure(),
	}
}

// Sync returns when the range is durable. After an error, the file's cached pages cannot be trusted (safety rule 8).
// Concurrent calls for one file share a sync.
func (s *Syncer) Sync(a Append) error {
	s.mu.Lock()
	s.waits.Add(1)
	fs := s.files[a.File]
	if fs == nil {
		fs = &fileSync{}
		s.files[a.File] = fs
	}
	if fs.err != nil {
		s.mu.Unlock()
		return fs.err
	}
	if r := fs.next; r != nil { // joins a sync that has not started
		s.mu.Unlock()
		<-r.done
		return r.err
	}
	r := &syncRound{done: make(chan struct{})}
	if fs.running {
		fs.next = r
		s.mu.Unlock()
		<-r.done
		return r.err
	}
	fs.running = true
	s.mu.Unlock()
	r.err = s.syncFile(a.File)
	s.after(a.File, fs, r.err)
	close(r.done)
	return r.err
}

// after finishes a sync that ended with err, and starts the file's waiting sync, if there is one.
func (s *Syncer) after(f vfs.File, fs *fileSync, err error) {
	s.mu.Lock()
	if err != nil {
		fs.err, fs.running = err, false
		if fs.next != nil {
			fs.next.err = err
			close(fs.next.done)
			fs.next = nil
		}
		s.mu.Unlock()
		return
	}
	if fs.next == nil {
		fs.running = false
		delete(s.files, f)
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	go func() {
		s.slots <- struct{}{}
		s.mu.Lock()
		r := fs.next // from here on, new callers wait for a later sync
		fs.next = nil
		s.mu.Unlock()
		r.err = s.sync(f)
		<-s.slots
		s.after(f, fs, r.err)
		close(r.done)
	}()
}

// release drops the state of a file that is being closed.
func (s *Syncer) release(f vfs.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if fs := s.files[f]; fs != nil && !fs.running && fs.next == nil {
		delete(s.files, f)
	}
}

func (s *Syncer) syncFile(f vfs.File) error {
	s.slots <- struct{}{}
	defer func() { <-s.slots }()
	return s.sync(f)
}

func (s *Syncer) sync(f vfs.File) error {
	begin := time.Now()
	err := f.Sync()
	took := time.Since(begin)
	s.nanos.Add(uint64(took))
	s.pressure.observe(took)
	if s.OnSync != nil {
		s.OnSync(took)
	}
	s.syncs.Add(1)
	if err != nil {
		s.failures.Add(1)
	}
	return err
}

// scheduleFlush makes the background flush sync l within flushInterval.
func (s *Syncer) scheduleFlush(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirty[l] {
		return
	}
	s.dirty[l] = true
	if s.timer == nil {
		s.timer = time.AfterFunc(flushInterval, s.flush)
	}
}

// forget removes l from the background flush.
func (s *Syncer) forget(l *Log) {
	s.mu.Lock()
	delete(s.dirty, l)
	s.mu.Unlock()
}

func (s *Syncer) flush() {
	s.mu.Lock()
	logs := s.dirty
	s.dirty = make(map[*Log]bool)
	s.timer = nil
	s.mu.Unlock()

	var flushes errgroup.Group
	flushes.SetLimit(cap(s.slots))
	for l := range logs {
		flushes.Go(func() error {
			l.flushBackground()
			return nil
		})
	}
	_ = flushes.Wait() // a log keeps its own failure
}

// SyncerStats holds a Syncer's counters.
type SyncerStats struct {
	Syncs    uint64        // completed file syncs
	Requests uint64        // ranges made durable; exceeds Syncs when syncs are shared
	Failures uint64        // syncs that failed
	Time     time.Duration // total duration of the file syncs

	Journaled    uint64 // appends that the journal made durable
	JournalSyncs uint64 // syncs of the journal
	JournalBytes uint64 // bytes written to the journal
}

// Stats returns the counters.
func (s *Syncer) Stats() SyncerStats {
	st := SyncerStats{
		Syncs:    s.syncs.Load(),
		Requests: s.waits.Load(),
		Failures: s.failures.Load(),
		Time:     time.Duration(s.nanos.Load()),
	}
	if j := s.journal; j != nil {
		st.Journaled, st.JournalSyncs, st.JournalBytes = j.appends.Load(), j.syncs.Load(), j.bytes.Load()
		st.Requests += st.Journaled
	}
	return st
}
