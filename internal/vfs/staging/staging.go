// Package staging creates a directory atomically. The directory is built under a temporary name and renamed once it is
// durable, so after a crash it is either complete or absent. All syncs are deferred until the rename. However often the
// caller syncs, the cost is only a few file syncs, or one shared sync of the whole file system.
package staging

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Suffix marks a directory under construction. Such a directory can be deleted if it remains after a crash.
const Suffix = ".new"

// Options control how the directory is made durable. The zero value works.
type Options struct {
	// SyncAll syncs the whole file system, and fails if any data may not be durable. If it returns done == false, each
	// file is synced separately.
	SyncAll func() (done bool, err error)
	// SyncParent syncs the parent directory. The default calls SyncDir.
	SyncParent func() error
}

// Dir is the file system through which one goroutine builds a directory. Callers use the final paths. Until Commit,
// syncs are deferred. After Commit, every call passes through to the underlying file system, and calls may be
// concurrent.
type Dir struct {
	vfs.FS
	o         Options
	dir, at   string // the final and the temporary path
	committed atomic.Bool

	mu    iolock.Mutex // guards files and dirs
	files []*file      // files with a deferred sync
	dirs  map[string]bool
}

// New stages dir, which must not exist. Its parent must exist.
func New(fsys vfs.FS, dir string, o Options) *Dir {
	if o.SyncAll == nil {
		o.SyncAll = func() (bool, error) { return false, nil }
	}
	if o.SyncParent == nil {
		o.SyncParent = func() error { return fsys.SyncDir(filepath.Dir(dir)) }
	}
	return &Dir{FS: fsys, o: o, dir: dir, at: dir + Suffix, dirs: map[string]bool{}}
}

// Commit makes the directory durable and renames it to its final path. After an error, the directory is absent or may
// be lost in a crash.
func (s *Dir) Commit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.sync(); err != nil {
		return fmt.Errorf("make %s: %w", s.dir, err)
	}
	if err := s.release(); err != nil {
		return fmt.Errorf("make %s: %w", s.dir, err)
	}
	if err := s.FS.Rename(s.at, s.dir); err != nil {
		return err
	}
	s.committed.Store(true)
	return s.o.SyncParent()
}

// sync makes the directory's contents durable.
func (s *Dir) sync() error {
	if done, err := s.o.SyncAll(); done || err != nil {
		return err
	}
	for _, f := range s.files {
		if err := f.File.Sync(); err != nil {
			return err
		}
	}
	for dir := range s.dirs {
		if err := s.FS.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// release closes the files that were kept open only for their deferred sync.
func (s *Dir) release() (err error) {
	for _, f := range s.files {
		f.deferred = false
		if f.closed {
			err = errors.Join(err, f.File.Close())
		}
	}
	s.files = nil
	return err
}

// Discard removes the directory unless it was committed. Its files must be closed.
func (s *Dir) Discard() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.committed.Load() {
		return nil
	}
	return errors.Join(s.release(), s.FS.RemoveAll(s.at))
}

// name translates a final path to the path at which the file currently is.
func (s *Dir) name(name string) string {
	if s.committed.Load() {
		return name
	}
	if rest, ok := strings.CutPrefix(name, s.dir); ok && (rest == "" || rest[0] == filepath.Separator || rest[0] == '/') {
		return s.at + rest
	}
	return name
}

func (s *Dir) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(s.name(name), flag, perm)
	if err != nil || s.committed.Load() {
		return f, err
	}
	return &file{File: f, s: s}, nil
}

func (s *Dir) Remove(name string) error    { return s.FS.Remove(s.name(name)) }
func (s *Dir) RemoveAll(name string) error { return s.FS.RemoveAll(s.name(name)) }
func (s *Dir) Rename(oldName, newName string) error {
	return s.FS.Rename(s.name(oldName), s.name(newName))
}

func (s *Dir) MkdirAll(name string, perm fs.FileMode) error {
	return s.FS.MkdirAll(s.name(name), perm)
}
func (s *Dir) ReadDir(name string) ([]fs.DirEntry, error) { return s.FS.ReadDir(s.name(name)) }
func (s *Dir) Stat(name string) (fs.FileInfo, error)      { return s.FS.Stat(s.name(name)) }

// SyncDir is deferred for the staged directory, its subdirectories and its parent.
func (s *Dir) SyncDir(name string) error {
	at := s.name(name)
	switch {
	case s.committed.Load():
		return s.FS.SyncDir(name)
	case at != name:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dirs[at] = true
		return nil
	case name == filepath.Dir(s.dir):
		return nil
	}
	return s.FS.SyncDir(name)
}

// file is a file that was opened before Commit.
type file struct {
	vfs.File
	s                *Dir
	deferred, closed bool // the sync is deferred; Close was called before the sync. Guarded by s.mu.
}

func (f *file) Sync() error {
	if f.DeferSync() {
		return nil
	}
	return f.File.Sync()
}

// DeferSync postpones the file's sync until Commit. See vfs.DeferSync.
func (f *file) DeferSync() bool {
	if f.s.committed.Load() {
		return false
	}
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	if !f.deferred {
		f.deferred = true
		f.s.files = append(f.s.files, f)
	}
	return true
}

func (f *file) Close() error {
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	if f.deferred {
		f.closed = true
		return nil
	}
	return f.File.Close()
}
