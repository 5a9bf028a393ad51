package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Held is a data directory that this process has locked.
type Held struct {
	dir  string
	lock *flock.Flock
	file *os.File // the lock file, for its content

	mu     iolock.Mutex // held while the identity is written
	format int          // the directory has at least this format; guarded by mu
}

// MarkQueues durably raises the directory to format 3. It must be called before any data of a queue's ledger (its
// delivery state) is stored (rule Q14). Older versions then refuse the directory instead of silently skipping ledger
// commands. A directory that never had a queue can still be downgraded.
func (h *Held) MarkQueues(fsys vfs.FS) error { return h.mark(fsys, QueuesFormat) }

// MarkShares durably raises the directory to format 4. It must be called before any share group data is stored (rule
// S1), so that older versions refuse the directory instead of mistaking that data for damage.
func (h *Held) MarkShares(fsys vfs.FS) error { return h.mark(fsys, SharesFormat) }

// mark raises the directory's format. It never lowers it.
func (h *Held) mark(fsys vfs.FS, format int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.format >= format {
		return nil
	}
	id, err := Read(fsys, h.dir) // the identity in memory may lack the cluster ID
	if err != nil {
		return err
	}
	id.Format = max(id.Format, format)
	if err := id.Save(fsys, h.dir); err != nil {
		return err
	}
	h.format = id.Format
	return nil
}

// Check returns ErrGone if the directory was deleted, or replaced by another directory such as a backup. Writes to
// deleted files succeed, so the broker would otherwise acknowledge records that vanish when it exits.
//
// The directory counts as replaced if its lock file is not the file that this process holds. It counts as deleted if
// both identity files are missing. A missing lock file alone is not an error.
func (h *Held) Check(fsys vfs.FS) error {
	ours, err := h.file.Stat()
	if errors.Is(err, os.ErrClosed) {
		return nil // the lock was released
	}
	if there, err := os.Stat(filepath.Join(h.dir, LockFile)); err == nil && ours != nil && !os.SameFile(ours, there) {
		return fmt.Errorf("%w: %s was replaced while the broker ran", ErrGone, h.dir)
	}
	for _, name := range []string{MetaFile, MetaCopy} {
		if _, err := fsys.Stat(filepath.Join(h.dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return nil // the file exists, or the error is inconclusive
		}
	}
	return fmt.Errorf("%w: %s was deleted while the broker ran", ErrGone, h.dir)
}
