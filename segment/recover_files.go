package segment

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// This file has the part of the recovery that puts the directory in order, before any segment is read.

// listFiles returns the sorted base offsets of the segment files. It deletes leftovers: deleted segments, temporary
// files, and files before the first segment in the state file.
func (rc *recovery) listFiles(st *state, stateErr error) ([]int64, error) {
	entries, err := rc.o.FS.ReadDir(rc.o.Dir)
	if err != nil {
		return nil, err
	}
	var bases, indexes, swaps []int64
	drop := func(name string) {
		if err := rc.o.FS.Remove(filepath.Join(rc.o.Dir, name)); err != nil {
			rc.o.Logger.Warn("leftover not deleted", "dir", rc.o.Dir, "name", name, "error", err)
		}
	}

	// Sort the files by their kind. Those below the first segment in the state file were being deleted.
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
		temporary := ext == ".tmp" && (strings.HasPrefix(name, "state") || strings.Contains(name, indexSuffix))
		if ext == deletedSuffix || temporary {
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

	// Finish interrupted compactions. Only the state file says whether the old or the compacted file is current.
	if len(swaps) > 0 && isIO(stateErr) {
		return nil, stateErr
	}
	if err := rc.finishSwaps(st, swaps); err != nil {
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

	// An index without its segment is useless.
	for _, b := range indexes {
		if _, found := slices.BinarySearch(bases, b); !found {
			drop(segmentName(b) + indexSuffix)
		}
	}
	return bases, nil
}

// finishSwaps completes the swaps that a crash has interrupted. It renames the new files that the state lists, and
// removes the others.
func (rc *recovery) finishSwaps(st *state, bases []int64) error {
	for _, base := range bases {
		s := &seg{dir: rc.o.Dir, baseOffset: base}
		name := s.logPath() + cleanedSuffix
		h, err := rc.headerOf(name)
		if err == nil && st != nil && st.names(h.id) && h.baseOffset == base {
			if err := rc.renameCleaned(base); err != nil {
				return err
			}
			rc.o.Logger.Info("finished a compaction that a crash had interrupted", "path", s.logPath())
			continue
		}
		if isIO(err) {
			return err
		}
		if err := vfs.Remove(rc.o.FS, name); err != nil {
			return err
		}
	}
	return nil
}

// headerOf reads a segment file's header.
func (rc *recovery) headerOf(name string) (fileHeader, error) {
	f, err := rc.o.FS.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return fileHeader{}, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return fileHeader{}, err
	}
	return (&tail{f: f, size: size, read: &rc.found.BytesRead}).header()
}
