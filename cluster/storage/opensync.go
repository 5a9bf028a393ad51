package storage

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/internal/work"
)

// OpenSync batches the syncs of replicas that are opened at the same time. Each replica would otherwise sync several
// small files and directories, and each sync commits the file system's journal.
//
// A new replica is created in a staging directory. It needs only two syncs, both shared with other replicas: a sync of
// the whole file system and a sync of the parent directory. An existing replica still syncs its own files, but after a
// shared sync, so little remains to be written. Once a replica is open, its syncs are not batched.
type OpenSync struct {
	fs  vfs.FS
	dir string // the topics directory, which may be a file system of its own

	opening atomic.Int32 // replicas being opened

	once  sync.Once
	whole *vfs.Volume // nil if the file system cannot be synced as a whole
	all   work.Batch
	names work.Batch
}

// batchThreshold is how many replicas must be opening for their syncs to be batched.
const batchThreshold = 4

// Begin returns the file system to use for opening one replica. The caller must call the function end when the replica
// is open.
func (s *OpenSync) Begin() (fsys vfs.FS, end func()) {
	// Open the volume before any write, because a volume reports only the write errors that occur after it was opened.
	s.once.Do(func() { s.whole = vfs.OpenVolume(s.fs, s.dir) })
	s.opening.Add(1)
	o := &openFS{FS: s.fs, s: s}
	o.gather.Store(true)
	return o, func() {
		o.gather.Store(false)
		s.opening.Add(-1)
	}
}

// Stage returns the staging directory of a new replica. It must be written between begin and end.
func (s *OpenSync) Stage(dir string) *staging.Dir {
	return staging.New(s.fs, dir, staging.Options{
		SyncAll: func() (bool, error) {
			if err := s.syncAll(); err != nil {
				return false, nil //nolint:nilerr // it may be another's file: each syncs its own
			}
			return s.whole.ReportsErrors(), nil
		},
		SyncParent: s.SyncNames,
	})
}

// SyncNames makes the entries of the topics directory durable.
func (s *OpenSync) SyncNames() error {
	syncDir := func() error { return s.fs.SyncDir(s.dir) }
	if !s.many() {
		return syncDir()
	}
	return s.names.Do(syncDir)
}

// many reports whether enough replicas are opening to batch their syncs.
func (s *OpenSync) many() bool { return s.opening.Load() >= batchThreshold }

var errNotBatched = errors.New("cluster: no sync of the whole file system")

// syncAll waits for a sync of the whole file system that starts after this call. It returns errNotBatched if batching
// does not apply.
func (s *OpenSync) syncAll() error {
	if s.whole == nil || !s.many() {
		return errNotBatched
	}
	return s.all.Do(s.whole.Sync)
}

type openFS struct {
	vfs.FS
	s      *OpenSync
	gather atomic.Bool
}

func (o *openFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := o.FS.OpenFile(name, flag, perm)
	if err != nil || !o.gather.Load() {
		return f, err
	}
	return &openFile{f, o}, nil
}

// SyncDir skips the directory's own sync after a successful shared one. This hides no failure: a file system that
// cannot write its journal also fails the next file sync.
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
