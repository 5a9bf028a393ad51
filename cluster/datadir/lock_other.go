//go:build !unix

package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Lock locks the data directory for this process. It first removes a lock file that a crash may have left. On Windows
// that fails while another process has the file open.
func Lock(dir string) (*Held, error) {
	name := filepath.Join(dir, LockFile)
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644) //nolint:forbidigo // a lock is no data: it never goes through the seam
	if err != nil {
		return nil, fmt.Errorf("cluster: locking %s: %w", dir, err)
	}
	return &Held{dir: dir, lock: f}, nil
}

// Release unlocks the directory.
func (h *Held) Release() {
	_ = h.lock.Close()
	_ = os.Remove(h.lock.Name()) //nolint:forbidigo // as in Lock
}
