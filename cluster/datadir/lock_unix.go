//go:build unix

package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Lock locks the data directory for this process. The operating system releases the lock when the process ends.
func Lock(dir string) (*Held, error) {
	name := filepath.Join(dir, LockFile)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o644) //nolint:forbidigo // a lock is no data: it never goes through the seam
	if err != nil {
		return nil, fmt.Errorf("cluster: locking %s: %w", dir, err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		defer f.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("cluster: locking %s: %w", dir, err)
		}
		var pid [lockLineBytes]byte
		n, _ := f.ReadAt(pid[:], 0)
		if p, perr := strconv.Atoi(strings.TrimSpace(string(pid[:n]))); perr == nil {
			return nil, fmt.Errorf("%w: %s is locked by process %d", ErrLocked, dir, p)
		}
		return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
	}
	_, _ = f.WriteAt(lockLine(os.Getpid()), 0) // the PID is used only in the error message above
	return &Held{dir: dir, lock: f}, nil
}

// Release unlocks the directory. Closing the file is not enough, because a child process that is starting has a copy of
// the descriptor.
func (h *Held) Release() {
	_ = unix.Flock(int(h.lock.Fd()), unix.LOCK_UN)
	_ = h.lock.Close()
}
