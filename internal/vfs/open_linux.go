package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// openFile is os.OpenFile without access times, which would make each read after an append update the inode. It also
// saves the system calls with which os.OpenFile tries to add the file to the network poller.
func openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	fd, err := unix.Open(name, flag|unix.O_CLOEXEC|unix.O_NOATIME, uint32(perm.Perm()))
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINTR) { // only the file's owner may use O_NOATIME
		return os.OpenFile(name, flag, perm)
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// setDirect switches direct I/O on or off.
func setDirect(f *os.File, on bool) error {
	return control(f, "fcntl", func(fd int) error {
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err != nil {
			return err
		}
		flags &^= unix.O_DIRECT
		if on {
			flags |= unix.O_DIRECT
		}
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags)
		return err
	})
}
