package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Open recovers the log in o.Dir, or creates an empty one. On return, all of its entries are durable (safety rule 8).
//
// After a clean Close, Open reads only the state file. Otherwise it trusts what the state file covers and what the
// index marks as durable, and verifies the rest. A torn write at the end of the last segment is truncated. Any other
// invalid data gives ErrCorrupt (rule 12).
func Open(o Options) (*Log, error) {
	l := newLog(o)
	if err := l.open(); err != nil {
		l.index.close()
		return nil, fmt.Errorf("segment: open %s: %w", o.Dir, err)
	}
	return l, nil
}

func (l *Log) open() error {
	if err := vfs.MakeDir(l.o.FS, l.o.Dir); err != nil {
		return err
	}
	if err := l.restoreJournaled(); err != nil {
		return err
	}
	st, size, stateErr := l.state.read()
	l.rec.BytesRead += int64(size)
	if stateErr != nil {
		// The segments contain the same information, except for the log start, which the caller has in a checkpoint.
		l.o.Logger.Error("state file is damaged; reading all segments", "dir", l.o.Dir, "error", stateErr)
		st = nil
	}
	if st != nil && st.flags&stateResetting != 0 {
		if err := l.finishReset(st); err != nil {
			return err
		}
	}
	bases, err := l.listFiles(st, stateErr)
	if err != nil {
		return err
	}
	// This value is used only if the state file was lost. A log that was written without Fsync always has a state file.
	l.rec.Unsynced = !l.config().Fsync
	if st != nil {
		l.view.load(st, l.o.Dir)
		l.state.adopt(st)
		l.rec.SameBoot = st.boot == l.o.BootID && st.boot != ""
		l.rec.Unsynced = l.state.saysUnsynced()
	}
	switch _, err := l.o.FS.Stat(l.distrustPath()); {
	case err == nil:
		l.distrusted = true
		l.o.Logger.Warn("the log failed earlier; rewriting the entries that may not be durable", "dir", l.o.Dir)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := l.recoverSegments(st, bases); err != nil {
		return err
	}
	if stateErr != nil { // the file may be readable at the next start, so it must be replaced
		l.state.doubt()
	}
	if l.distrusted {
		if err := l.o.FS.Remove(l.distrustPath()); err != nil {
			return err
		}
		l.distrusted = false
	}
	if err := l.forgetJournaled(); err != nil { // the log's own files now have everything, durably
		return err
	}
	// A killed process may have created files whose directory entries are not durable.
	if !l.rec.Clean {
		if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
			return fmt.Errorf("sync the directory: %w", err)
		}
		if st == nil { // the log directory's own entry may not be durable either
			if err := l.o.FS.SyncDir(filepath.Dir(l.o.Dir)); err != nil {
				return fmt.Errorf("sync the parent directory: %w", err)
			}
		}
	}
	l.view.finishRecovery()
	if last := l.view.LastIndex(); l.o.DurableIndex > last {
		return fmt.Errorf("%w: entries up to %d were durable, the log ends at %d", ErrCorrupt, l.o.DurableIndex, last)
	}
	return nil
}

// restoreJournaled replays the log's journal records, which its files may lack after a failure in this process. The
// records of an earlier process were replayed by OpenJournal.
func (l *Log) restoreJournaled() error {
	if l.name == "" {
		return nil
	}
	return l.o.Sync.journal.restore(l.name)
}

// flushJournaled syncs the active segment. It must not take wmu, because a writer that waits for the journal may be
// waiting for this flush. Closed segments are already synced, and a deleted log needs nothing.
func (l *Log) flushJournaled() error {
	if _, err := l.o.FS.Stat(l.o.Dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if l.broken.Load() {
		return ErrFailed
	}
	s, end := l.view.syncedEnd()
	if s == nil {
		return nil
	}
	f, err := s.pin(l.o.FS)
	if errors.Is(err, ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return nil // a truncation removed the segment and synced the rest, or the log was deleted
	}
	if err != nil {
		return err
	}
	defer s.unpin()
	if err := l.file.syncPinned(s, f, end, end); err != nil {
		l.broken.Store(true)
		go func() {
			l.wmu.Lock()
			defer l.wmu.Unlock()
			_ = l.fail("sync", err)
		}()
		return err
	}
	return nil
}

// listFiles returns the sorted base offsets of the segment files. It deletes leftovers: deleted segments, temporary
// files, and files before the first segment in the state file.
func (l *Log) listFiles(st *state, stateErr error) ([]int64, error) {
	entries, err := l.o.FS.ReadDir(l.o.Dir)
	if err != nil {
		return nil, err
	}
	var bases []int64
	var indexes, swaps []int64
	drop := func(name string) {
		if err := l.o.FS.Remove(filepath.Join(l.o.Dir, name)); err != nil {
			l.o.Logger.Warn("leftover not deleted", "dir", l.o.Dir, "name", name, "error", err)
		}
	}
	before := int64(-1)
	if st != nil && len(st.segs) > 0 {
		before = st.segs[0].baseOffset
	} else if st != nil {
		before = st.nextOffset
	}
	for _, d := range entries {
		name := d.Name()
		ext := filepath.Ext(name)
		if ext == cleanedSuffix {
			base, err := strconv.ParseInt(strings.TrimSuffix(name, logSuffix+cleanedSuffix), 10, 64)
			if err != nil {
				return nil, fmt.Errorf("%w: a file named %s", ErrCorrupt, name)
			}
			swaps = append(swaps, base)
			continue
		}
		if ext == deletedSuffix || ext == ".tmp" && (strings.HasPrefix(name, "state") || strings.Contains(name, indexSuffix)) {
			drop(name)
			continue
		}
		if ext != logSuffix && ext != indexSuffix {
			continue
		}
		base, err := strconv.ParseInt(strings.TrimSuffix(name, ext), 10, 64)
		if err != nil || name != segmentName(base)+ext {
			return nil, fmt.Errorf("%w: a file named %s", ErrCorrupt, name)
		}
		switch {
		case base < before:
			drop(name)
		case ext == logSuffix:
			bases = append(bases, base)
		default:
			indexes = append(indexes, base)
		}
	}
	slices.Sort(bases)
	if len(swaps) > 0 && isIO(stateErr) { // only the state file says whether the old or the compacted file is current
		return nil, stateErr
	}
	if err := l.finishSwaps(st, swaps); err != nil {
		return nil, err
	}
	if st != nil { // remove segments that were merged into their predecessor
		bases = slices.DeleteFunc(bases, func(b int64) bool {
			merged := st.mergedAway(b)
			if merged {
				drop(segmentName(b) + logSuffix)
			}
			return merged
		})
	}
	for _, b := range indexes {
		if _, found := slices.BinarySearch(bases, b); !found {
			drop(segmentName(b) + indexSuffix)
		}
	}
	return bases, nil
}

// recoverSegments recovers the segment files in order. The state file may cover each of them completely, partly or not
// at all.
func (l *Log) recoverSegments(st *state, bases []int64) error {
	known := l.view.segments()
	covered := len(known)
	if st != nil {
		if len(bases) < covered {
			return fmt.Errorf("%w: %d segment files, %d are known", ErrCorrupt, len(bases), covered)
		}
		for i, info := range st.segs {
			if bases[i] != info.baseOffset {
				return fmt.Errorf("%w: segment %d is missing", ErrCorrupt, info.baseOffset)
			}
		}
		if st.flags&stateClean != 0 && len(bases) == covered {
			if done, err := l.openClean(); done || err != nil {
				return err
			}
		}
	}
	for i := 0; i < covered-1; i++ {
		fi, err := l.o.FS.Stat(known[i].logPath())
		if err != nil {
			return err
		}
		if fi.Size() < known[i].size {
			return fmt.Errorf("%w: segment %d has %d bytes of %d",
				ErrCorrupt, known[i].baseOffset, fi.Size(), known[i].size)
		}
	}
	for i := max(covered-1, 0); i < len(bases); i++ {
		last := i == len(bases)-1
		var s *seg
		if i < covered {
			s = known[i]
		} else {
			s = &seg{dir: l.o.Dir, segInfo: segInfo{baseOffset: bases[i], maxTS: -1, maxTSOffset: -1}}
		}
		if err := l.recoverSegment(s, i < covered, last); err != nil {
			return fmt.Errorf("segment %d: %w", s.baseOffset, err)
		}
	}
	return nil
}

// openClean trusts the state file if the last segment still has the size that Close recorded.
func (l *Log) openClean() (done bool, err error) {
	if s := l.view.active(); s != nil {
		fi, err := l.o.FS.Stat(s.logPath())
		if err != nil {
			return false, err
		}
		if fi.Size() != s.size {
			if fi.Size() < s.size {
				return false, fmt.Errorf("%w: segment %d has %d bytes of %d", ErrCorrupt, s.baseOffset, fi.Size(), s.size)
			}
			l.o.Logger.Warn("segment has changed since the log was closed", "path", s.logPath())
			return false, nil
		}
	}
	l.state.confirmClean()
	l.rec.Clean = true
	return true, nil
}
