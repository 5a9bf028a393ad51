package cluster

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
)

// openSync shares syncs between replicas that are opened at the same time. Each would take several of small files and folders,
// and each of these is a commit of the file system's journal.
//
// A new replica is made out of sight (package staging) and costs a share in two syncs: one of the whole file system and one of the folder
// above. One that is there already syncs its own files after a shared sync, with little left to write. A replica that is open
// does without any of this.
type openSync struct {
	fs  vfs.FS
	dir string // of the logs: it may be on a file system of its own

	opening atomic.Int32 // replicas being opened

	once  sync.Once
	whole *vfs.Volume // nil: it cannot be synced as a whole
	all   shared
	names shared
}

const (
	// batchThreshold is how many replicas must be opening for their syncs to be gathered.
	batchThreshold = 4
	// batchDelay is how long a round waits for company.
	batchDelay = time.Millisecond
)

// begin returns the file system for one replica; end says that it is open.
func (s *openSync) begin() (fsys vfs.FS, end func()) {
	s.once.Do(func() { s.whole = vfs.OpenVolume(s.fs, s.dir) }) // before anything is written: it tells of what fails from here on
	s.opening.Add(1)
	o := &openFS{FS: s.fs, s: s}
	o.gather.Store(true)
	return o, func() {
		o.gather.Store(false)
		s.opening.Add(-1)
	}
}

// stage prepares the making of a replica's folder. It is to be called between begin and end.
func (s *openSync) stage(dir string) *staging.Dir {
	return staging.New(s.fs, dir, staging.Options{
		SyncAll: func() (bool, error) {
			if err := s.syncAll(); err != nil {
				return false, nil //nolint:nilerr // it may be another's file: each syncs its own
			}
			return s.whole.ReportsErrors(), nil
		},
		SyncParent: s.syncNames,
	})
}

// syncNames makes the names of the replicas' folders durable.
func (s *openSync) syncNames() error {
	syncDir := func() error { return s.fs.SyncDir(s.dir) }
	if !s.many() {
		return syncDir()
	}
	return s.names.do(syncDir)
}

// many says whether it is worth waiting for company.
func (s *openSync) many() bool { return s.opening.Load() >= batchThreshold }

var errNotBatched = errors.New("cluster: no sync of the whole file system")

// syncAll waits, when many are opening, for a sync of everything that starts after this call.
func (s *openSync) syncAll() error {
	if s.whole == nil || !s.many() {
		return errNotBatched
	}
	return s.all.do(s.whole.Sync)
}

// shared runs a function once for all callers that wait for a run which starts after their call.
type shared struct {
	mu      sync.Mutex
	running bool
	next    *sharedRun
}

type sharedRun struct {
	over chan struct{} // closed when it is over
	err  error
}

// do returns the error of a run of f that started after the call. All calls name the same f.
func (s *shared) do(f func() error) error {
	s.mu.Lock()
	if s.next == nil {
		s.next = &sharedRun{over: make(chan struct{})}
		if !s.running {
			s.running = true
			go s.run(f)
		}
	}
	r := s.next
	s.mu.Unlock()
	<-r.over
	return r.err
}

func (s *shared) run(f func() error) {
	for {
		time.Sleep(batchDelay)
		s.mu.Lock()
		r := s.next
		s.next = nil
		s.running = r != nil
		s.mu.Unlock()
		if r == nil {
			return
		}
		r.err = f()
		close(r.over)
	}
}

type openFS struct {
	vfs.FS
	s      *openSync
	gather atomic.Bool
}

func (o *openFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := o.FS.OpenFile(name, flag, perm)
	if err != nil || !o.gather.Load() {
		return f, err
	}
	return &openFile{f, o}, nil
}

// SyncDir needs no sync of its own after a shared one: where its journal cannot be written a file system takes no later sync of a
// file either.
func (o *openFS) SyncDir(name string) error {
	if o.gather.Load() && o.s.syncAll() == nil {
		return nil
	}
	return o.FS.SyncDir(name)
}

type openFile struct {
	vfs.File
	o *openFS
}

func (f *openFile) Sync() error {
	if f.o.gather.Load() {
		_ = f.o.s.syncAll()
	}
	return f.File.Sync()
}
