package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
)

const (
	// DeletedSuffix marks the directory of a replica whose files are being deleted.
	DeletedSuffix = ".deleted"
	// DamagedSuffix marks the directory of a replica that has been replaced. Such a quarantined directory is kept for
	// inspection only. A partition's newest quarantined directory remains until the replacement becomes a voter.
	DamagedSuffix = ".damaged"

	parallelDeletes = 4
	maxTopicInName  = 180 // file names are limited to 255 bytes; the replica ID keeps a cut name unique
)

// DirName returns the name of a replica's directory.
func DirName(topic string, part int32, id uint64) string {
	if len(topic) > maxTopicInName {
		topic = topic[:maxTopicInName]
	}
	return fmt.Sprintf("%s-%d-%d", topic, part, id)
}

// splitDirName splits the name of a replica's directory into the part that all replicas of the partition share, and
// the replica's ID.
func splitDirName(name string) (partition string, id uint64, ok bool) {
	partition, digits, _ := strings.CutLast(name, "-")
	id, err := strconv.ParseUint(digits, 10, 64)
	return partition, id, err == nil
}

// Remains deletes what a replica stores outside its directory.
type Remains interface {
	DeleteVotes(id uint64) error
	ReleaseLog(dir string) error // see segment.Journal.Release
}

// directories owns the directories that belong to no replica of the table: those found at startup, the quarantined
// ones, and those being deleted. It is safe for concurrent use.
//
// A replica's votes are deleted only after the rename of its directory is durable. Otherwise a power loss could leave a
// log without its votes, and the replica could vote twice in a term (safety rule 1).
type directories struct {
	fs       vfs.FS
	root     string // <data>/topics
	remains  Remains
	log      *slog.Logger
	deleting chan struct{}  // limits the concurrent deletions
	tasks    sync.WaitGroup // counts the deletions

	mu          sync.Mutex        // guards the fields below; it is never held during I/O
	unclaimed   map[uint64]string // the names of the directories found at startup, by replica ID
	quarantined map[string]uint64 // the replica IDs of the quarantined directories; the keys are from splitDirName
	closed      bool
}

// openDirectories reads or creates the directory of the replicas, and resumes the deletions of an earlier run.
func openDirectories(fsys vfs.FS, root string, remains Remains, log *slog.Logger) (*directories, error) {
	d := &directories{
		fs: fsys, root: root, remains: remains, log: log, deleting: make(chan struct{}, parallelDeletes),
		unclaimed: map[uint64]string{}, quarantined: map[string]uint64{},
	}
	if err := fsys.MkdirAll(root, 0o755); err != nil {
		return nil, err
	}
	if err := fsys.SyncDir(filepath.Dir(root)); err != nil {
		return nil, err
	}
	entries, err := fsys.ReadDir(root)
	if err != nil {
		return nil, err
	}

	// Sort the entries by their suffixes.
	for _, e := range entries {
		name := e.Name()
		switch {
		case strings.HasSuffix(name, DeletedSuffix):
			d.deleteInBackground(name)
		case strings.HasSuffix(name, DamagedSuffix):
			d.keepNewest(strings.TrimSuffix(name, DamagedSuffix))
		case strings.HasSuffix(name, staging.Suffix):
			// This deletion cannot wait, because the name may be used again immediately.
			if err := fsys.RemoveAll(d.path(name)); err != nil {
				return nil, err
			}
		default:
			if _, id, ok := splitDirName(name); ok {
				d.unclaimed[id] = name
			}
		}
	}
	return d, nil
}

func (d *directories) path(name string) string { return filepath.Join(d.root, name) }

// claim reports whether a replica had a directory at startup. The caller then owns that directory.
func (d *directories) claim(id uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, found := d.unclaimed[id]
	delete(d.unclaimed, id)
	return found
}

// claimBelow claims all remaining directories whose replica IDs are below a limit, and returns their paths by ID.
func (d *directories) claimBelow(limit uint64) map[uint64]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	paths := map[uint64]string{}
	for id, name := range d.unclaimed {
		if id < limit {
			delete(d.unclaimed, id)
			paths[id] = d.path(name)
		}
	}
	return paths
}

// retire durably adds a suffix to the directory of a closed replica, and then deletes what the replica stores
// elsewhere. It reports whether the renamed directory exists. After a failure, the next start finds what is left.
func (d *directories) retire(id uint64, dir, suffix string) (renamed bool) {
	err := d.fs.Rename(dir, dir+suffix)
	if err == nil {
		err = d.fs.SyncDir(d.root)
		renamed = err == nil
	}

	// A directory that does not exist was lost, or was never created.
	if renamed || errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(d.remains.DeleteVotes(id), d.remains.ReleaseLog(dir))
	}
	if err != nil {
		d.log.Warn("Removing a replica", "folder", dir, "err", err)
	}
	return renamed
}

// discard deletes a replica and its votes. It renames the directory before it returns, and deletes the files in the
// background.
func (d *directories) discard(id uint64, dir string) {
	if d.retire(id, dir, DeletedSuffix) {
		d.deleteInBackground(filepath.Base(dir) + DeletedSuffix)
		d.log.Debug("Replica deleted", "folder", dir)
	}
}

// quarantine keeps the directory of a replica that has been replaced, and deletes its votes.
func (d *directories) quarantine(id uint64, dir string) {
	if d.retire(id, dir, DamagedSuffix) {
		d.keepNewest(filepath.Base(dir))
		d.log.Info("Replica quarantined", "folder", dir+DamagedSuffix)
	}
}

// keepNewest records a quarantined directory, given its former name. If the partition has two, it deletes the older.
func (d *directories) keepNewest(name string) {
	partition, id, ok := splitDirName(name)
	if !ok {
		return
	}

	d.mu.Lock()
	other, hasOther := d.quarantined[partition]
	d.quarantined[partition] = max(id, other)
	d.mu.Unlock()
	if hasOther && other != id {
		d.deleteInBackground(quarantinedName(partition, min(id, other)))
	}
}

func quarantinedName(partition string, id uint64) string {
	return fmt.Sprintf("%s-%d%s", partition, id, DamagedSuffix)
}

// inQuarantine returns a copy of the field quarantined.
func (d *directories) inQuarantine() map[string]uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.quarantined)
}

// release deletes a quarantined directory, unless a newer one has replaced it meanwhile.
func (d *directories) release(partition string, id uint64) {
	d.mu.Lock()
	isNewest := d.quarantined[partition] == id
	if isNewest {
		delete(d.quarantined, partition)
	}
	d.mu.Unlock()
	if isNewest {
		d.deleteInBackground(quarantinedName(partition, id))
	}
}

// deleteInBackground deletes a directory file by file, which can take minutes. If the broker stops meanwhile, the
// deletion resumes after the next start.
func (d *directories) deleteInBackground(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}

	d.tasks.Go(func() {
		d.deleting <- struct{}{}
		defer func() { <-d.deleting }()
		dir := d.path(name)
		files, err := d.fs.ReadDir(dir)
		for _, f := range files {
			if d.isClosed() {
				return
			}
			err = errors.Join(err, d.fs.RemoveAll(filepath.Join(dir, f.Name())))
		}
		if err = errors.Join(err, d.fs.RemoveAll(dir)); err != nil {
			d.log.Warn("Removing a replica's files", "folder", dir, "err", err)
		}
	})
}

func (d *directories) isClosed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.closed
}

// close stops the deletions, and waits until each has finished its present file.
func (d *directories) close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.tasks.Wait()
}
