package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// dataSync calls fdatasync, which syncs the data and size but not the timestamps.
func dataSync(f *os.File) error {
	return control(f, "fdatasync", unix.Fdatasync)
}

// allocate reserves blocks and extends the file over them, so that a later fdatasync need not update the size and a
// later write cannot run out of space. If the file system lacks fallocate, only the size changes.
func allocate(f *os.File, off, n int64) error {
	err := control(f, "fallocate", func(fd int) error { return unix.Fallocate(fd, 0, off, n) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return extend(f, off, n)
	}
	return err
}

// blockSize is the unit in which statfs counts blocks. It prefers Frsize, because Bsize is the preferred transfer size,
// which on virtiofs is 256 times as large.
func blockSize(st *unix.Statfs_t) uint64 {
	if st.Frsize > 0 {
		return uint64(st.Frsize)
	}
	return uint64(st.Bsize)
}

// iovMax is the kernel's limit on the buffers of one call.
const iovMax = 1024

// writev writes bufs with pwritev. bufs is consumed.
func writev(f *os.File, bufs [][]byte, off int64) (int64, error) {
	var done int64
	for len(bufs) > 0 {
		part := bufs[:min(len(bufs), iovMax)]
		var n int
		err := control(f, "pwritev", func(fd int) (err error) {
			n, err = unix.Pwritev(fd, part, off+done)
			return err
		})
		if err != nil {
			return done, err
		}
		done += int64(n)
		for n > 0 || len(bufs) > 0 && len(bufs[0]) == 0 {
			if n < len(bufs[0]) {
				bufs[0] = bufs[0][n:]
				break
			}
			n -= len(bufs[0])
			bufs = bufs[1:]
		}
	}
	return done, nil
}

// control runs call on the file's descriptor and retries on EINTR.
func control(f *os.File, op string, call func(fd int) error) error {
	rc, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var inner error
	err = rc.Control(func(fd uintptr) {
		for {
			if inner = call(int(fd)); !errors.Is(inner, unix.EINTR) {
				return
			}
		}
	})
	if err != nil {
		return err
	}
	if inner != nil {
		return &os.PathError{Op: op, Path: f.Name(), Err: inner}
	}
	return nil
}

// freeStep is how much of a removed file is freed at a time. A journaling file system frees a file in one transaction,
// which blocks every sync on the disk (150 ms for 850 MiB on ext4).
const freeStep = 16 << 20

// removeAll is os.RemoveAll that frees large files in steps.
func removeAll(name string) error {
	_ = filepath.WalkDir(name, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil //nolint:nilerr // os.RemoveAll says what is wrong
		}
		if fi, err := e.Info(); err == nil && fi.Size() > freeStep {
			removeSlowly(path)
		}
		return nil
	})
	return os.RemoveAll(name)
}

// removeSlowly unlinks a file and then truncates it in steps, unless it has other hard links. It truncates at page
// boundaries, because the kernel zeroes the tail of a partly truncated page, which sendfile may still be sending to a
// consumer.
func removeSlowly(name string) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	var st unix.Stat_t
	if os.Remove(name) != nil || control(f, "fstat", func(fd int) error { return unix.Fstat(fd, &st) }) != nil || st.Nlink > 0 {
		return
	}
	for size := (st.Size - 1) / freeStep * freeStep; size > 0 && f.Truncate(size) == nil; size -= freeStep {
		time.Sleep(time.Millisecond)
	}
}

// dataEnd finds the end of the file's last data extent. It moves the file position, which this package never uses.
func dataEnd(f *os.File, off, size int64) int64 {
	end := off
	err := control(f, "lseek", func(fd int) error {
		for range 1024 {
			data, err := unix.Seek(fd, end, unix.SEEK_DATA)
			if errors.Is(err, unix.ENXIO) {
				return nil
			}
			if err != nil {
				return err
			}
			if end, err = unix.Seek(fd, data, unix.SEEK_HOLE); err != nil {
				return err
			}
		}
		return unix.EINVAL // too fragmented to be a file that we wrote
	})
	if err != nil {
		return size
	}
	return min(end, size)
}
