// Package vfs is the interface through which Balsa accesses files. Tests replace the real file system with package
// crashfs.
package vfs

import (
	"io"
	"io/fs"
	"os"
)

// FS is a file system. Names are host paths. Creating, renaming or removing a file is durable only after SyncDir of its
// directory.
type FS interface {
	// OpenFile opens name as os.OpenFile does.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Remove(name string) error
	// RemoveAll removes a directory tree. It truncates large files in steps, so a reader that still has one open may
	// see EOF.
	RemoveAll(name string) error
	Rename(oldName, newName string) error
	MkdirAll(name string, perm fs.FileMode) error
	ReadDir(name string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	// SyncDir makes a directory's entries durable.
	SyncDir(name string) error
	// Free returns the available and total bytes of the file system that contains name.
	Free(name string) (free, total uint64, err error)
}

// File is an open file. ReadAt and WriteAt may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Size() (int64, error)
	Truncate(size int64) error
	// Sync makes the file's bytes, and its size, durable (fdatasync).
	Sync() error
	// Allocate reserves disk blocks for [off, off+n) and extends the size over them (zeros).
	Allocate(off, n int64) error
	// OS returns the underlying file for sendfile, or nil for a simulated file.
	OS() *os.File
}
