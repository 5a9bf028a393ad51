package segment

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Journal makes the small appends of many logs durable together, with one write and one sync of a sequential file
// instead of one sync per log. The same bytes are written to the logs' own files first, and synced there later. After a
// power loss, the journal is replayed into those files before any log is opened (safety rule 10).
//
// The journal alternates between two files. When one is full, it switches to the other and syncs the segment files that
// the full one refers to. Only then may the full file be overwritten. While there is no space, or after a failure,
// appends get ErrNoJournal and sync their own file.
//
// A file is a sequence of batches, each written and synced as a unit. They are aligned to 512 bytes, so that no two
// share a sector. Integers are big endian:
//
//	offset size field
//	     0    4 "BJNB"
//	     4    4 CRC-32C of what follows, to the end of the batch
//	     8    8 generation: starts at a random value, and increases with each switch of files
//	    16    8 batch number: consecutive across both files
//	    24    4 length of the batch, including these 32 bytes
//	    28    4 number of records; each is
//
//	     0    1 kind: 1 bytes of a segment; 2 forget all earlier records of this log
//	     1    2 length of the log's name: its directory relative to the root, with slashes
//	     3    8 base offset of the segment, as in the name of its file
//	    11    8 id of the segment, as in its header
//	    19    8 position in the segment's file
//	    27    4 length of the bytes; then name and bytes
//
// The first batch of a generation is empty and is synced separately. So a single sector, which is written atomically,
// determines the generation of the file.
//
// Records identify bytes by position, not by entry. The content at a position of a given segment ID changes only
// through a truncation, which is always preceded by a record of kind 2. The frames themselves carry index and term, and
// are checked against each other when the log is opened.
type Journal struct {
	o   JournalOptions
	gen uint64

	mu      sync.Mutex
	files   [2]journalFile
	current int
	made    bool // the files exist and are usable
	making  bool // the files are being created
	reading bool // restore is reading the files, so appends are rejected
	number  uint64
	queue   []*journalRound // the rounds that wait to be written, oldest first
	writing bool            // a goroutine is writing the rounds
	idle    *sync.Cond      // signaled when j.writing, j.reading or a file's busy flag becomes false
	hurry   func()          // lifts the rate limit of the running flush, if there is one
	broken  error
	closed  bool
	triedAt time.Time
	wroteAt time.Time       // when the last batch was written
	sealed  map[string]*Log // logs that were closed cleanly after their last record

	// Only the goroutine that writes the rounds uses these fields.
	buf      []byte // the last batch, for reuse
	lastName string // the log of the last record

	retiring iolock.Mutex          // serializes removing and reading the journal's files
	left     map[string][]replayed // records that could not be replayed; replaced only with j.retiring and j.mu held
	proven   map[string]replayed   // where each log's last replayed record ended (see wasDurable); guarded by mu
	work     sync.WaitGroup        // background flushes and file creation

	appends, syncs, bytes atomic.Uint64
	onSync                func(time.Duration) // see Syncer.OnSync
}

// JournalOptions configure a Journal.
type JournalOptions struct {
	FS vfs.FS
	// Dir holds the journal's files. Root is the directory that contains all logs.
	Dir, Root string
	Bytes     int64 // initial size of each file; default 32 MiB
	Logger    *slog.Logger
	// MayGrow reports whether the disk has room for larger files (journal_size.go). If it is nil, they never grow.
	MayGrow func() bool
	// OnDamage is called if the journal is corrupt, after its valid part is replayed and before it is removed. Its
	// effects must be durable when it returns. If it is nil, OpenJournal fails and the journal is kept.
	OnDamage func(error) error
}

var (
	// ErrNoJournal means that the journal cannot accept the append now. Nothing was made durable.
	ErrNoJournal = errors.New("segment: the journal accepts no appends now")
	// ErrJournalDamaged means that durable journal data failed verification. Any log written since its last clean close
	// may lack acknowledged entries, and cannot be trusted (safety rules 12 and 13).
	ErrJournalDamaged = errors.New("segment: the journal is damaged")
)

const (
	journalMagic   = "BJNB"
	journalHead    = 32
	journalRecord  = 31
	journalAlign   = 512
	journalBytes   = 32 << 20
	journalBatch   = 1 << 20 // maximum size of a batch
	journalRetry   = time.Minute
	maxJournalFile = 1 << 30
	maxJournalName = 1 << 10

	journalData   = 1
	journalForget = 2
)

// journalFile is one of the two files. It is guarded by the journal's mu.
type journalFile struct {
	began time.Time // when the first batch of the generation was written
	f     vfs.File
	gen   uint64 // 0: never written
	pos   int64
	stale int64                // where the previous generation ended; see eraseTail
	dirty map[string]journaled // logs with records here that are not yet synced in their own files
	named map[string]bool      // logs with any record here
	// `before` holds the logs that had records in this file before the file was reused. Those records stay valid on
	// disk until the first new batch is durable. `before` is then set to nil.
	before map[string]bool
	busy   bool // the logs in dirty are being synced

	limit     int64 // the bytes that this generation may use
	records   int   // the records of this generation
	grown     bool  // the file may be larger than JournalOptions.Bytes
	shrinking bool  // each batch frees a part of the file beyond JournalOptions.Bytes
	// filled is how long the generation has needed its space. It excludes growth that only waited for the other file's
	// flush. Otherwise the next flush would be slower, and cause the same growth again.
	filled time.Duration
}

// journaled is the journal's view of a log.
type journaled interface {
	// flushJournaled makes all earlier appends durable in the log's own files.
	flushJournaled() error
}

// OpenJournal replays the journal of an earlier process into the logs' files, syncs them, and removes it. No log below
// o.Root may be open. The new journal's files are created when they are first needed.
//
// For ErrJournalDamaged, see JournalOptions.OnDamage.
func OpenJournal(o JournalOptions) (*Journal, error) {
	if o.Bytes <= 0 {
		o.Bytes = journalBytes
	}
	o.Bytes = aligned(o.Bytes)
	o.Logger = loglevel.For(cmp.Or(o.Logger, slog.Default()), loglevel.Storage)
	// The generation is random, so that a producer cannot craft record data that looks like a batch.
	j := &Journal{o: o, hurry: func() {}, gen: rand.Uint64() >> 16, sealed: make(map[string]*Log)}
	j.idle = sync.NewCond(&j.mu)
	if err := j.replay(); err != nil {
		return nil, err
	}
	return j, nil
}

// forget durably invalidates the journal's records of a log. Their data must already be synced in the log's own files,
// or no longer be needed. The log must not append meanwhile.
func (j *Journal) forget(name string) error {
	j.mu.Lock()
	delete(j.proven, name)
	j.mu.Unlock()
	if !j.mayContain(name) {
		return nil
	}
	j.mu.Lock()
	gen := j.gen
	j.mu.Unlock()
	err := j.append(&journalAppend{forget: true, name: name})
	if errors.Is(err, ErrNoJournal) && j.waitForRoom(gen) {
		err = j.append(&journalAppend{forget: true, name: name})
	}
	j.clean(name)
	if errors.Is(err, ErrNoJournal) { // the forget record cannot be written, so remove the whole journal
		err = j.retire()
	}
	if err != nil {
		return err
	}
	return j.forgetLeft(name)
}

// Release drops everything that the journal keeps for the log that was in dir. The log must be closed, and its
// directory must be durably deleted or renamed.
func (j *Journal) Release(dir string) error {
	name := j.nameOf(dir)
	if err := j.forget(name); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.sealed, name)
	for i := range j.files {
		delete(j.files[i].named, name) // its records are invalid now
	}
	return nil
}

// nameOf returns the name of the log in dir, or "" if that log cannot be journaled.
func (j *Journal) nameOf(dir string) string {
	rel, err := filepath.Rel(j.o.Root, dir)
	if err != nil || !filepath.IsLocal(rel) || len(rel) > maxJournalName {
		return ""
	}
	return filepath.ToSlash(rel)
}

// waitForRoom waits while the journal rejects appends only temporarily. That is the case while the files are being
// read, and while a file is busy and the generation is still gen. It reports whether the journal is still usable.
func (j *Journal) waitForRoom(gen uint64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.hurry()
	goesOn := func() bool { return j.made && j.broken == nil && !j.closed }
	for goesOn() && (j.reading || j.gen == gen && (j.files[0].busy || j.files[1].busy)) {
		j.idle.Wait()
	}
	return goesOn()
}

// clean records that the named log's own files need no sync on behalf of the journal.
func (j *Journal) clean(name string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range j.files {
		delete(j.files[i].dirty, name)
	}
}

// isDirty reports whether the named log's own files need a sync on behalf of the journal.
func (j *Journal) isDirty(name string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.files[0].dirty[name] != nil || j.files[1].dirty[name] != nil
}

// mayContain reports whether the journal may have a record of the log.
func (j *Journal) mayContain(name string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range j.files {
		if j.files[i].named[name] || j.files[i].before[name] {
			return true
		}
	}
	return j.left[name] != nil
}

// writeRound makes a round durable as the next batch.
func (j *Journal) writeRound(r *journalRound) error {
	j.buf = append(j.buf[:0], make([]byte, journalHead)...)
	for _, a := range r.appends {
		j.buf = a.encode(j.buf)
	}
	size := aligned(int64(len(j.buf)))
	j.grow(size)
	j.mu.Lock()
	if j.broken != nil || j.closed || !j.makeRoom(size) {
		j.mu.Unlock()
		return ErrNoJournal
	}
	c := &j.files[j.current]
	var begin []byte
	if c.pos == 0 {
		c.began = time.Now()
		begin = j.seal(make([]byte, journalHead, journalAlign), c, 0)
	}
	j.buf = j.seal(j.buf, c, uint32(len(r.appends)))
	c.records += len(r.appends)
	j.pace(c)
	for _, a := range r.appends {
		c.named[a.name] = true // early enough, because forget is never called while the log appends
		delete(j.sealed, a.name)
		if a.log != nil {
			c.dirty[a.name] = a.log // set before the write; a flush that starts early is harmless
		}
	}
	f, end := c.f, c.pos
	j.mu.Unlock()

	at := end - size
	var err error
	if begin != nil {
		if _, err = f.WriteAt(begin, 0); err == nil {
			err = f.Sync()
		}
		if err == nil {
			j.mu.Lock()
			c.before = nil
			j.mu.Unlock()
		}
	}
	if err == nil {
		j.shrink()
		_, err = f.WriteAt(j.buf, at)
	}
	if err == nil {
		err = j.sync(f)
	}
	if err != nil {
		j.fail(err)
		return ErrNoJournal
	}
	j.appends.Add(uint64(len(r.appends)))
	j.syncs.Add(1)
	j.bytes.Add(uint64(size))
	return nil
}

func (j *Journal) sync(f vfs.File) error {
	begin := time.Now()
	err := f.Sync()
	if j.onSync != nil {
		j.onSync(time.Since(begin))
	}
	return err
}

// makeRoom switches to the other file if size bytes do not fit into the current file. It returns false if both files
// are in use. mu must be held, and no write may be in progress.
func (j *Journal) makeRoom(size int64) bool {
	if c := &j.files[j.current]; max(c.pos, journalAlign)+size <= c.limit {
		return true
	}
	old, o := &j.files[j.current], &j.files[1-j.current]
	if o.busy || len(o.dirty) > 0 {
		j.hurry()
		// A log could not be synced. Recreating the journal makes it usable again for the other logs.
		if !o.busy {
			j.broken = ErrNoJournal
			j.retireSoon()
		}
		return false
	}
	j.current = 1 - j.current
	j.gen++
	o.gen, o.pos, o.before, o.named = j.gen, 0, o.named, make(map[string]bool)
	o.limit, o.records = j.o.Bytes, 0
	o.shrinking = o.grown && old.limit == j.o.Bytes
	maps.DeleteFunc(j.sealed, func(name string, _ *Log) bool { return !old.named[name] })
	j.pace(old) // includes the time since its last batch
	j.flush(old)
	return true
}
