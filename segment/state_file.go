package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// stateFile reads and replaces the file `state`, whose format is in state.go, and remembers what that file says. Only
// the recovery and then the log's writer may use it, the writer under Log.wmu.
//
// The file says that the log is unclean before the log changes. It also says that appends are not synced before the
// first such append is acknowledged (safety rule 13).
type stateFile struct {
	*env

	next   uint64 // the first index that the file does not cover
	boot   string // the boot ID that the file or the last segment's header has recorded
	exists bool
	clean  bool // the log was closed, and has not changed since
	// unsynced means that entries may have been acknowledged before they were synced (Config.Fsync off).
	unsynced bool
	// unsure means that the file may differ from these fields, because it could not be read or replaced. The file is
	// rewritten before the next change of the log.
	unsure bool
}

func (f *stateFile) path() string { return filepath.Join(f.o.Dir, "state") }

func (f *stateFile) isWritten() bool      { return f.exists }
func (f *stateFile) saysClean() bool      { return f.clean }
func (f *stateFile) saysUnsynced() bool   { return f.unsynced }
func (f *stateFile) contentUnknown() bool { return f.unsure }

// read returns the file's content and its size in bytes. The content is nil if there is no file.
func (f *stateFile) read() (st *state, size int, err error) {
	b, err := vfs.ReadFile(f.o.FS, f.path(), maxState)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	st, err = decodeState(b)
	return st, len(b), err
}

// adopt records that the file has the content st. Its clean flag counts only after confirmClean.
func (f *stateFile) adopt(st *state) {
	*f = stateFile{env: f.env, exists: true, next: st.nextIndex, unsynced: st.flags&stateUnsynced != 0, boot: st.boot}
}

// confirmClean records that the file's clean flag is set, and that the segments agree with it.
func (f *stateFile) confirmClean() { f.clean = true }

// doubt records that there may be a file, with any content.
func (f *stateFile) doubt() {
	f.exists = true
	f.unsure = true
}

// foundThisBoot records that a segment's header has the current boot ID.
func (f *stateFile) foundThisBoot() { f.boot = f.o.BootID }

// createdSegment records that the header of a new segment will have the current boot ID. An older ID in the file must
// still be replaced.
func (f *stateFile) createdSegment() {
	if f.boot == "" {
		f.foundThisBoot()
	}
}

// allowsAppend reports whether the log may change under the given Config.Fsync without a call of markUnclean. A log
// without segments needs no boot ID yet.
func (f *stateFile) allowsAppend(fsync, hasSegments bool) bool {
	knowsBoot := f.boot == f.o.BootID || !hasSegments
	return !f.clean && !f.unsure && f.unsynced == !fsync && knowsBoot
}

// allowsTruncation reports whether the entries from index first on may be removed without a call of save.
func (f *stateFile) allowsTruncation(first uint64) bool {
	coversThem := f.exists && f.next > first
	return !f.clean && !f.unsure && !coversThem
}

// markUnclean is save, but also records whether the following appends are synced. If they are and earlier ones were
// not, the log must be durable.
func (f *stateFile) markUnclean(st *state, fsync bool) error {
	was := f.unsynced
	f.unsynced = !fsync
	if err := f.save(st); err != nil {
		// The log is unchanged, and both the old and the new file are valid. The next append retries.
		f.unsynced = was
		return err
	}
	return nil
}

// save durably replaces the file with the description of a log that may still change. It sets the flags and the boot
// ID of st.
func (f *stateFile) save(st *state) error {
	st.flags, st.boot = 0, f.o.BootID
	if f.unsynced {
		st.flags = stateUnsynced
	}
	return f.write(st)
}

// saveClean is save for a log that is durable as a whole, and does not change before the next markUnclean.
func (f *stateFile) saveClean(st *state) error {
	st.flags, st.boot = stateClean, f.o.BootID
	return f.write(st)
}

// write durably replaces the file with exactly st. After an error the file is unchanged, unless contentUnknown is true.
func (f *stateFile) write(st *state) error {
	if err := vfs.WriteFile(f.o.FS, f.o.Dir, f.path(), st.encode()); err != nil {
		// The new file may be on disk despite the error.
		now, _, readErr := f.read()
		if readErr != nil || (now != nil && bytes.Equal(now.encode(), st.encode())) {
			f.doubt()
		}
		return fmt.Errorf("segment: write state: %w", err)
	}

	f.adopt(st)
	f.clean = st.flags&stateClean != 0
	return nil
}

// finishReset deletes all segment files, and then clears the reset flag of st, which the file has.
func (f *stateFile) finishReset(st *state) error {
	names, err := f.o.FS.ReadDir(f.o.Dir)
	if err != nil {
		return err
	}
	for _, d := range names {
		switch n := d.Name(); filepath.Ext(n) {
		case logSuffix, indexSuffix, cleanedSuffix:
			if err := vfs.Remove(f.o.FS, filepath.Join(f.o.Dir, n)); err != nil {
				return err
			}
		}
	}

	// The flag must stay until no crash can bring a file back.
	if err := f.o.FS.SyncDir(f.o.Dir); err != nil {
		return err
	}
	st.flags &^= stateResetting
	return f.write(st)
}

// checkAppend panics unless the file is right for an append under the given Config.Fsync.
func (f *stateFile) checkAppend(fsync bool) {
	if !invariants.Enabled {
		return
	}
	if f.clean || f.unsynced == fsync {
		panic(fmt.Sprintf("segment: %s: an append with fsync %t, but the state file has clean %t, unsynced %t",
			f.o.Dir, fsync, f.clean, f.unsynced))
	}
}

// checkTruncation panics unless the file is right for a log that ends before the index first.
func (f *stateFile) checkTruncation(first uint64) {
	if !invariants.Enabled {
		return
	}
	if !f.allowsTruncation(first) {
		panic(fmt.Sprintf("segment: %s: a truncation at %d, but the state file has clean %t, unsure %t, next index %d",
			f.o.Dir, first, f.clean, f.unsure, f.next))
	}
}
