package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteBuffers writes bufs consecutively at off, using pwritev where available and otherwise one WriteAt of the joined
// buffers. It avoids a separate write per buffer, because a crash could then keep only the later buffers. It modifies
// the slice headers in bufs, but not the bytes.
func WriteBuffers(f File, bufs [][]byte, off int64) (int64, error) {
	if len(bufs) == 1 {
		n, err := f.WriteAt(bufs[0], off)
		return int64(n), err
	}
	if o := f.OS(); o != nil {
		return writev(o, bufs, off)
	}
	n, err := f.WriteAt(bytes.Join(bufs, nil), off)
	return int64(n), err
}

// DataEnd returns a position at or after off beyond which f holds only preallocated space that was never written. The
// argument size is the size of f. It is returned if the system cannot find the position without reading the file.
// Unwritten pages that have been read may count as data.
func DataEnd(f File, off, size int64) int64 {
	if o := f.OS(); o != nil && off < size {
		return dataEnd(o, off, size)
	}
	return max(size, off)
}

// WriteFile atomically and durably replaces name with data: it syncs a temporary file, renames it over name and syncs
// dir, the file's directory.
func WriteFile(fsys FS, dir, name string, data []byte) error {
	return writeFile(fsys, dir, name, data, 0o644)
}

// WriteSecret is WriteFile for a file that only its owner may read.
func WriteSecret(fsys FS, dir, name string, data []byte) error {
	return writeFile(fsys, dir, name, data, 0o600)
}

func writeFile(fsys FS, dir, name string, data []byte, perm fs.FileMode) error {
	tmp := name + ".tmp"
	f, err := fsys.OpenFile(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = fsys.Rename(tmp, name)
	}
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	return err
}

// MakeDir durably creates a directory and its parents.
func MakeDir(fsys FS, dir string) error {
	_, err := fsys.Stat(dir)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if up := filepath.Dir(dir); up != dir {
		if err := MakeDir(fsys, up); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(dir))
}

// Remove removes a file if it exists. The removal is durable once the directory is synced.
func Remove(fsys FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ReadFile reads a whole file of at most max bytes.
func ReadFile(fsys FS, name string, max int64) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	n, err := f.Size()
	if err != nil {
		return nil, err
	}
	if n > max {
		return nil, fmt.Errorf("read %s: %d bytes, more than the limit of %d", name, n, max)
	}
	b := make([]byte, n)
	if n > 0 {
		if k, err := f.ReadAt(b, 0); k < len(b) {
			return nil, err
		}
	}
	return b, nil
}
