//go:build !linux

package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
)

func openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

func setDirect(*os.File, bool) error { return errors.ErrUnsupported }

func dataSync(f *os.File) error { return f.Sync() }

func allocate(f *os.File, off, n int64) error { return extend(f, off, n) }

func writev(f *os.File, bufs [][]byte, off int64) (int64, error) {
	n, err := f.WriteAt(bytes.Join(bufs, nil), off)
	return int64(n), err
}

func removeAll(name string) error { return os.RemoveAll(name) }

func dataEnd(_ *os.File, _, size int64) int64 { return size }
