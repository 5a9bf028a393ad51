package vfs

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Volume syncs an entire file system, which is cheaper than syncing many new files and directories one by one. It is
// not safe for concurrent use.
type Volume struct {
	// f stays open, because syncfs reports the write errors since the previous sync on the same descriptor. The garbage
	// collector closes it.
	f             *os.File
	reportsErrors bool
}

// OpenVolume returns the file system that contains a directory, or nil if it cannot be synced as a whole.
func OpenVolume(fsys FS, name string) *Volume {
	if _, real := fsys.(osFS); !real {
		return nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil
	}
	return &Volume{f, syncfsReportsErrors(f)}
}

// Sync flushes the whole file system. Unless ReportsErrors is true, it may succeed although a write has failed.
func (w *Volume) Sync() error { return control(w.f, "syncfs", unix.Syncfs) }

// ReportsErrors reports whether Sync fails if any write has failed since OpenVolume or the previous Sync. If so, files
// need no sync of their own.
func (w *Volume) ReportsErrors() bool { return w.reportsErrors }

// syncfsReportsErrors recognizes the systems whose syncfs reports write errors: Linux 5.8 and later with a local file
// system. On others, such as overlayfs and network file systems, each file must be synced.
func syncfsReportsErrors(f *os.File) bool {
	var u unix.Utsname
	var st unix.Statfs_t
	if unix.Uname(&u) != nil || control(f, "fstatfs", func(fd int) error { return unix.Fstatfs(fd, &st) }) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return atLeast(unix.ByteSliceToString(u.Release[:]), 5, 8)
	}
	return false
}

// atLeast compares a release of Linux ("6.1.0-13-amd64") with a version.
func atLeast(release string, major, minor int) bool {
	a, rest, _ := strings.Cut(release, ".")
	b, _, _ := strings.Cut(rest, ".")
	if end := strings.IndexFunc(b, func(r rune) bool { return r < '0' || r > '9' }); end >= 0 {
		b = b[:end]
	}
	x, err := strconv.Atoi(a)
	y, err2 := strconv.Atoi(b)
	return err == nil && err2 == nil && (x > major || (x == major && y >= minor))
}
