package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Open recovers the log in o.Dir, or creates an empty one. On return, all of its entries are durable (safety rule 8).
//
// After a clean Close, Open reads only the state file. Otherwise it trusts what the state file covers and what the
// index marks as durable, and verifies the rest. A torn write at the end of the last segment is truncated. Any other
// invalid data gives ErrCorrupt (rule 12).
func Open(o Options) (*Log, error) {
	l := newLog(o)
	rc := recovery{env: &l.env, view: &l.view, index: &l.index, state: &l.state}
	if err := rc.run(); err != nil {
		l.index.close()
		return nil, fmt.Errorf("segment: open %s: %w", o.Dir, err)
	}
	l.rec = rc.found
	return l, nil
}

// recovery fills the empty parts of a log from its directory. It belongs to one call of Open, and ends before any other
// goroutine has the Log, so it needs no lock. recover_files.go and tail.go have its other methods.
//
// After a successful run, the view has only verified or covered entries, and all of them are durable.
type recovery struct {
	*env
	view  *view
	index *indexWriter
	state *stateFile

	found Recovery
	// distrusted means that the file of env.distrust exists: a write or sync has failed since the machine booted.
	distrusted bool
}

// run recovers the log. After an error the parts must not be used, and the next run starts again from the files.
func (rc *recovery) run() error {
	// Put back what only the journal has, before any file is judged.
	if err := vfs.MakeDir(rc.o.FS, rc.o.Dir); err != nil {
		return err
	}
	if err := rc.restoreJournaled(); err != nil {
		return err
	}

	// The state file may be lost. The segments contain the same information, except for the log start, which the caller
	// has in a checkpoint.
	st, size, stateErr := rc.state.read()
	rc.found.BytesRead += int64(size)
	if stateErr != nil {
		rc.o.Logger.Error("state file is damaged; reading all segments", "dir", rc.o.Dir, "error", stateErr)
		st = nil
	}

	// Finish the operations that a crash has interrupted.
	if st != nil && st.flags&stateResetting != 0 {
		if err := rc.state.finishReset(st); err != nil {
			return err
		}
	}
	bases, err := rc.listFiles(st, stateErr)
	if err != nil {
		return err
	}

	// Begin with what the state file covers, and add the rest from the segments.
	rc.applyState(st)
	if err := rc.findDistrust(); err != nil {
		return err
	}
	if err := rc.recoverSegments(st, bases); err != nil {
		return err
	}
	if stateErr != nil { // the file may be readable at the next start, so it must be replaced
		rc.state.doubt()
	}

	// The log's own files now have everything, durably, so the warning and the journal's copies are obsolete.
	if rc.distrusted {
		if err := rc.o.FS.Remove(rc.distrustPath()); err != nil {
			return err
		}
	}
	if err := rc.forgetJournaled(); err != nil {
		return err
	}
	if err := rc.syncNames(st != nil); err != nil {
		return err
	}

	// A log that is valid by itself may still have lost its end (safety rule 12).
	rc.view.finishRecovery()
	if last := rc.view.LastIndex(); rc.o.DurableIndex > last {
		return fmt.Errorf("%w: entries up to %d were durable, the log ends at %d", ErrCorrupt, rc.o.DurableIndex, last)
	}
	return nil
}

// applyState initializes the parts from the state file's content, which is nil if there is none.
func (rc *recovery) applyState(st *state) {
	// A log that was written without Fsync always has a state file, so this value matters only if that was lost.
	rc.found.Unsynced = !rc.config().Fsync
	if st == nil {
		return
	}

	rc.view.load(st, rc.o.Dir)
	rc.state.adopt(st)
	rc.found.SameBoot = st.boot == rc.o.BootID && st.boot != ""
	rc.found.Unsynced = rc.state.saysUnsynced()
}

// findDistrust sets rc.distrusted.
func (rc *recovery) findDistrust() error {
	switch _, err := rc.o.FS.Stat(rc.distrustPath()); {
	case err == nil:
		rc.distrusted = true
		rc.o.Logger.Warn("the log failed earlier; rewriting the entries that may not be durable", "dir", rc.o.Dir)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return nil
}

// syncNames makes the directory entries durable that a killed process may have created.
func (rc *recovery) syncNames(hasState bool) error {
	if rc.found.Clean {
		return nil
	}
	if err := rc.o.FS.SyncDir(rc.o.Dir); err != nil {
		return fmt.Errorf("sync the directory: %w", err)
	}
	if !hasState { // the log directory's own entry may not be durable either
		if err := rc.o.FS.SyncDir(filepath.Dir(rc.o.Dir)); err != nil {
			return fmt.Errorf("sync the parent directory: %w", err)
		}
	}
	return nil
}

// restoreJournaled replays the log's journal records, which its files may lack after a failure in this process. The
// records of an earlier process were replayed by OpenJournal.
func (rc *recovery) restoreJournaled() error {
	if rc.name == "" {
		return nil
	}
	return rc.o.Sync.journal.restore(rc.name)
}

// recoverSegments recovers the segment files in order. The state file may cover each of them completely, partly or not
// at all.
func (rc *recovery) recoverSegments(st *state, bases []int64) error {
	// Every segment in the state file must exist. After a clean stop there is nothing else to do.
	known := rc.view.segments()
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
			if done, err := rc.openClean(); done || err != nil {
				return err
			}
		}
	}

	// The closed segments among them are not read, but must have their full size.
	for i := 0; i < covered-1; i++ {
		fi, err := rc.o.FS.Stat(known[i].logPath())
		if err != nil {
			return err
		}
		if fi.Size() < known[i].size {
			return fmt.Errorf("%w: segment %d has %d bytes of %d",
				ErrCorrupt, known[i].baseOffset, fi.Size(), known[i].size)
		}
	}

	// The last of them may have grown, and others may follow it.
	for i := max(covered-1, 0); i < len(bases); i++ {
		last := i == len(bases)-1
		var s *seg
		if i < covered {
			s = known[i]
		} else {
			s = &seg{dir: rc.o.Dir, baseOffset: bases[i], maxTS: -1, maxTSOffset: -1}
		}
		if err := rc.recoverSegment(s, i < covered, last); err != nil {
			return fmt.Errorf("segment %d: %w", s.baseOffset, err)
		}
	}
	return nil
}

// openClean trusts the state file if the last segment still has the size that Close recorded.
func (rc *recovery) openClean() (done bool, err error) {
	if s := rc.view.active(); s != nil {
		fi, err := rc.o.FS.Stat(s.logPath())
		if err != nil {
			return false, err
		}
		if fi.Size() != s.size {
			if fi.Size() < s.size {
				return false, fmt.Errorf("%w: segment %d has %d bytes of %d",
					ErrCorrupt, s.baseOffset, fi.Size(), s.size)
			}
			rc.o.Logger.Warn("segment has changed since the log was closed", "path", s.logPath())
			return false, nil
		}
	}
	rc.state.confirmClean()
	rc.found.Clean = true
	return true, nil
}
