package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Held is a data folder that Lock has taken for this process.
type Held struct {
	dir  string
	lock *os.File

	mu     iolock.Mutex // held while the identity is written
	format int          // the folder is known to have at least this one; guarded by mu
}

// MarkQueues gives the folder format 3, durably. It is called before the folder stores anything of a ledger (rule Q14): older versions
// would skip the commands of ledgers without a word, and they refuse the folder instead. A folder that never had a queue keeps its format,
// and can go back to them.
func (h *Held) MarkQueues(fsys vfs.FS) error { return h.mark(fsys, QueuesFormat) }

// MarkShares gives the folder format 4, durably. It is called before the folder stores anything of a share group (rule S1): older versions
// would take its commands and checkpoints for damage, and they refuse the folder instead.
func (h *Held) MarkShares(fsys vfs.FS) error { return h.mark(fsys, SharesFormat) }

// mark raises the folder's format. It never lowers it.
func (h *Held) mark(fsys vfs.FS, format int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.format >= format {
		return nil
	}
	id, err := Read(fsys, h.dir) // what this process has in memory may lack the cluster's ID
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

// Check returns ErrGone if the folder was deleted, or replaced by another one such as a backup. A process goes on writing to deleted files
// without an error, so it would acknowledge records that nobody can read after its end.
//
// The folder is another one if its lock is not the file that this process holds. Without any lock the identity files decide: somebody may have
// deleted the lock alone.
func (h *Held) Check(fsys vfs.FS) error {
	ours, err := h.lock.Stat()
	if errors.Is(err, os.ErrClosed) {
		return nil // released
	}
	if there, err := os.Stat(filepath.Join(h.dir, lockFile)); err == nil && ours != nil && !os.SameFile(ours, there) {
		return fmt.Errorf("%w: %s was replaced while the broker ran", ErrGone, h.dir)
	}
	for _, name := range []string{MetaFile, MetaCopy} {
		if _, err := fsys.Stat(filepath.Join(h.dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return nil // it is there, or the disk does not say
		}
	}
	return fmt.Errorf("%w: %s was deleted while the broker ran", ErrGone, h.dir)
}
