package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gofrs/flock"
)

// Lock locks the data directory for this process. The operating system releases the lock when the process ends.
func Lock(dir string) (*Held, error) {
	name := filepath.Join(dir, LockFile)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o644) //nolint:forbidigo // a lock needs a real file
	if err != nil {
		return nil, fmt.Errorf("cluster: locking %s: %w", dir, err)
	}

	// NFS locks only a file that is open for writing.
	lock := flock.New(name, flock.SetFlag(os.O_RDWR))
	locked, err := lock.TryLock()
	if locked {
		_, _ = f.WriteAt(lockLine(os.Getpid()), 0) // the PID is used only in the message below
		return &Held{dir: dir, file: f, lock: lock}, nil
	}

	// Name the cause, and if possible the process that has the lock.
	defer f.Close()
	if err != nil {
		return nil, fmt.Errorf("cluster: locking %s: %w", dir, err)
	}
	var line [lockLineBytes]byte
	n, _ := f.ReadAt(line[:], 0)
	if pid, err := strconv.Atoi(strings.TrimSpace(string(line[:n]))); err == nil {
		return nil, fmt.Errorf("%w: %s is locked by process %d", ErrLocked, dir, pid)
	}
	return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
}

// Release unlocks the directory, even if a child process that is starting has a copy of the descriptor.
func (h *Held) Release() {
	_ = h.file.Close()
	_ = h.lock.Unlock()
}
