// Package spill keeps bytes in files while they wait for a client or a queue that makes no progress, so that their
// memory can serve others. The files are never synced, because nothing in them has to survive the process.
package spill

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Dir is a directory for such files. Its methods are safe for concurrent use. The zero value stores nothing.
type Dir struct {
	place atomic.Pointer[place]
	files atomic.Uint64 // names the files
	bytes atomic.Int64
}

type place struct {
	fs   vfs.FS
	path string
}

var (
	errNoDir   = errors.New("spill: there is no directory")
	errNoSpace = errors.New("spill: the files would take more than half of the free disk space")
)

// Use sets the directory, which must be empty or missing. It is created when it is first needed.
func (d *Dir) Use(fs vfs.FS, path string) { d.place.Store(&place{fs, path}) }

// Bytes returns the size of all files.
func (d *Dir) Bytes() int64 { return d.bytes.Load() }

// File is the result of Dir.Write. It keeps no descriptor, because a broker may have one for each connection.
type File struct {
	dir  *Dir
	fs   vfs.FS
	path string
	size int
}

// Write stores a copy of b. The caller must remove the file.
func (d *Dir) Write(b []byte) (*File, error) {
	at := d.place.Load()
	if at == nil {
		return nil, errNoDir
	}
	if err := at.fs.MkdirAll(at.path, 0o700); err != nil {
		return nil, fmt.Errorf("spill: %w", err)
	}

	// The rest of the disk is for the logs, without which nothing can be acknowledged or deleted.
	if free, _, err := at.fs.Free(at.path); err == nil && uint64(d.Bytes())+uint64(len(b)) > free {
		return nil, errNoSpace
	}

	path := filepath.Join(at.path, strconv.FormatUint(d.files.Add(1), 10))
	file, err := at.fs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("spill: %w", err)
	}
	f := &File{dir: d, fs: at.fs, path: path, size: len(b)}
	d.bytes.Add(int64(f.size))

	_, err = file.WriteAt(b, 0)
	if err := errors.Join(err, file.Close()); err != nil {
		f.Remove()
		return nil, fmt.Errorf("spill: %w", err)
	}
	return f, nil
}

// Size returns the number of bytes that were written.
func (f *File) Size() int { return f.size }

// Read fills b with the bytes from an offset on.
func (f *File) Read(b []byte, offset int) error {
	file, err := f.fs.OpenFile(f.path, os.O_RDONLY, 0)
	if err != nil {
		return fmt.Errorf("spill: %w", err)
	}
	defer file.Close()

	if n, err := file.ReadAt(b, int64(offset)); n < len(b) {
		return fmt.Errorf("spill: reading %s: %w", f.path, err)
	}
	return nil
}

// Remove deletes the file, and must be called only once. If that fails, the next start of the broker deletes it.
func (f *File) Remove() {
	_ = f.fs.Remove(f.path)
	f.dir.bytes.Add(-int64(f.size))
}
