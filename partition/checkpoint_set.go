package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// checkpointSet keeps the replica's checkpoint files, and the requests for new ones.
type checkpointSet struct {
	*env
	filesMu iolock.Mutex // serializes writing and removing the files

	mu      sync.Mutex      // guards the fields below, once the replica is open
	rolls   []uint64        // first indexes of the new segments that still need a checkpoint before them
	durable map[uint64]bool // indexes of the checkpoints on disk
	unsaved *unsavedCheckpoint
}

func (cs *checkpointSet) has(index uint64) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.durable[index]
}

// indexes returns the indexes of the durable checkpoints, ascending.
func (cs *checkpointSet) indexes() []uint64 {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Sorted(maps.Keys(cs.durable))
}

// newest returns the index of the newest durable checkpoint, or 0.
func (cs *checkpointSet) newest() uint64 {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.newestLocked()
}

func (cs *checkpointSet) newestLocked() (index uint64) {
	for i := range cs.durable {
		index = max(index, i)
	}
	return index
}

// lacksFirst implements Integrity.LacksFirstCheckpoint. It reads both indexes under the lock, because a checkpoint is
// forgotten only after they have moved.
func (cs *checkpointSet) lacksFirst(applied func() uint64) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	first := cs.log.FirstIndex()
	replaced := applied()+1 < first // a checkpoint from the leader is being installed
	return first > 1 && !replaced && !cs.durable[first-1]
}

// reset forgets all requests, and replaces the set of durable checkpoints. It returns the previous set.
func (cs *checkpointSet) reset(durable ...uint64) (old map[uint64]bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	old, cs.durable, cs.rolls, cs.unsaved = cs.durable, map[uint64]bool{}, nil, nil
	for _, index := range durable {
		cs.durable[index] = true
	}
	return old
}

// remove deletes a durable checkpoint. filesMu must be held.
func (cs *checkpointSet) remove(index uint64) error {
	cs.mu.Lock()
	delete(cs.durable, index)
	cs.mu.Unlock()
	if err := vfs.Remove(cs.o.FS, checkpointPath(cs.o.Dir, index, checkpointSuffix)); err != nil {
		return fmt.Errorf("remove checkpoint %d: %w", index, err)
	}
	return nil
}

// pending reports whether a checkpoint remains to be written.
func (cs *checkpointSet) pending() bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.rolls) > 0 || cs.unsaved != nil
}

// firstRequest returns the lowest index at which a checkpoint is requested, or 0.
func (cs *checkpointSet) firstRequest() uint64 {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.rolls) == 0 {
		return 0
	}
	return cs.rolls[0] - 1
}

// takeRequest removes and returns the first request, if it lies below an index.
func (cs *checkpointSet) takeRequest(below uint64) (index uint64, ok bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.rolls) == 0 || cs.rolls[0] > below {
		return 0, false
	}
	index, cs.rolls = cs.rolls[0]-1, cs.rolls[1:]
	return index, true
}

// truncated drops the requests of the segments that a truncation from an index on has deleted.
func (cs *checkpointSet) truncated(from uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.rolls = slices.DeleteFunc(cs.rolls, func(base uint64) bool { return base > from })
}

// unsavedCheckpoint is a checkpoint that could not be written, with the time of the next attempt.
type unsavedCheckpoint struct {
	index uint64
	body  []byte
	due   time.Time
}

// rolled is called by the log when a new segment begins at the given index. It requests a checkpoint of the state
// before that index.
func (cs *checkpointSet) rolled(base uint64) {
	cs.mu.Lock()
	cs.rolls = append(cs.rolls, base)
	cs.mu.Unlock()
}

// saveOrDefer writes a checkpoint. If the write fails, it keeps the newest unsaved checkpoint for a retry. Segments
// cannot be deleted without a checkpoint, and an idle partition produces no new checkpoint.
func (cs *checkpointSet) saveOrDefer(index uint64, body []byte) {
	err := cs.save(index, body)
	if err == nil {
		return
	}
	cs.logger.Error("cannot write a checkpoint", "index", index, "error", err)
	cs.mu.Lock()
	if cs.unsaved == nil || cs.unsaved.index < index {
		cs.unsaved = &unsavedCheckpoint{index, body, time.Now().Add(reconcileEvery)}
	}
	cs.mu.Unlock()
}

// retrySave retries the unsaved checkpoint when it is due, unless a newer one is durable. Compaction may already rely
// on the newer one.
func (cs *checkpointSet) retrySave(now time.Time) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	u := cs.unsaved
	if u == nil || now.Before(u.due) {
		return
	}
	cs.unsaved = nil
	if cs.newestLocked() < u.index {
		cs.life.bg.Go(func() { cs.saveOrDefer(u.index, u.body) })
	}
}

// save writes a checkpoint durably and removes the obsolete ones.
func (cs *checkpointSet) save(index uint64, body []byte) error {
	cs.filesMu.Lock()
	defer cs.filesMu.Unlock()
	if err := writeCheckpoint(cs.o.FS, cs.o.Dir, index, checkpointSuffix, body); err != nil {
		return err
	}
	cs.mu.Lock()
	cs.durable[index] = true
	cs.mu.Unlock()
	cs.prune()
	cs.wakeup.signal() // the deletion of segments may be waiting for this checkpoint
	return nil
}

// prune removes every checkpoint except the newest and those directly below a segment. filesMu must be held.
func (cs *checkpointSet) prune() {
	if cs.life.failed() != nil {
		return // the files may begin earlier than the in-memory state says
	}
	needed := map[uint64]bool{}
	for _, s := range cs.log.Segments() {
		if s.FirstIndex > 0 {
			needed[s.FirstIndex-1] = true
		}
	}
	cs.mu.Lock()
	var drop []uint64
	newest := cs.newestLocked()
	for i := range cs.durable {
		if i != newest && !needed[i] {
			drop = append(drop, i)
			delete(cs.durable, i)
		}
	}
	cs.mu.Unlock()
	for _, i := range drop {
		cs.removeOld(i, checkpointSuffix)
	}
}

// removeOld removes an obsolete checkpoint file. A leftover is harmless, so an error is only logged.
func (cs *checkpointSet) removeOld(index uint64, suffix string) {
	if err := vfs.Remove(cs.o.FS, checkpointPath(cs.o.Dir, index, suffix)); err != nil {
		cs.logger.Warn("cannot remove an old checkpoint", "index", index, "error", err)
	}
}

// isLost reports whether an error from reading a checkpoint means that its file is corrupt or missing. A checkpoint
// that is deleted on purpose is removed from the durable set first.
func (cs *checkpointSet) isLost(index uint64, err error) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return errors.Is(err, errBadCheckpoint) ||
		(errors.Is(err, fs.ErrNotExist) && (cs.durable[index] || index+1 == cs.log.FirstIndex()))
}

// removeLeftovers removes partly written checkpoints, and checkpoints of an index lower than first-1.
func (cs *checkpointSet) removeLeftovers(files []fs.DirEntry, first uint64) {
	for _, left := range []struct {
		suffix string
		below  uint64
	}{{checkpointSuffix, first}, {checkpointSuffix + ".tmp", math.MaxUint64}, {installSuffix + ".tmp", math.MaxUint64}} {
		for _, i := range checkpointsAmong(files, left.suffix) {
			if i+1 >= left.below {
				break
			}
			cs.removeOld(i, left.suffix)
		}
	}
}

// install replaces the log with a checkpoint from the leader. It writes an install file, resets the log, and renames
// the file, so that the next start can finish after a crash (safety rule 6). store.mu must be held.
func (cs *checkpointSet) install(c *checkpoint, body []byte) error {
	if err := writeCheckpoint(cs.o.FS, cs.o.Dir, c.index, installSuffix, body); err != nil {
		return err
	}
	return cs.finishInstall()
}

// finishInstall completes the installation of the newest checkpoint from the leader, if an install file exists.
func (cs *checkpointSet) finishInstall() error {
	indexes, err := listCheckpoints(cs.o.FS, cs.o.Dir, installSuffix)
	if err != nil || len(indexes) == 0 {
		return err
	}
	index := indexes[len(indexes)-1]
	c, _, err := readCheckpoint(cs.o.FS, cs.o.Dir, index, installSuffix)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if cs.log.FirstIndex() != index+1 {
		if err := cs.log.Reset(index+1, c.next, c.term); err != nil {
			return fmt.Errorf("install checkpoint %d: %w", index, err)
		}
	}
	err = cs.o.FS.Rename(checkpointPath(cs.o.Dir, index, installSuffix), checkpointPath(cs.o.Dir, index, checkpointSuffix))
	if err != nil {
		return fmt.Errorf("install checkpoint %d: %w", index, err)
	}
	for _, i := range indexes[:len(indexes)-1] {
		if err := vfs.Remove(cs.o.FS, checkpointPath(cs.o.Dir, i, installSuffix)); err != nil {
			return fmt.Errorf("install checkpoint %d: %w", index, err)
		}
	}
	return cs.o.FS.SyncDir(cs.o.Dir)
}

// readWith reads a checkpoint, and replaces its list of objects if the given list is newer.
func (cs *checkpointSet) readWith(index uint64, list *tierList) (*checkpoint, []byte, error) {
	c, body, err := readCheckpoint(cs.o.FS, cs.o.Dir, index, checkpointSuffix)
	if err != nil || list == nil || (c.tier != nil && c.tier.term >= list.term && c.tier.index > list.index) {
		return c, body, err
	}
	c.tier, c.sections[sectionTier] = list, list.encode()
	return c, c.encode(), nil
}
