package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	logSuffix     = ".log"
	indexSuffix   = ".index"
	deletedSuffix = ".deleted"
)

// segInfo is the metadata of one segment file. The writer changes it under view.mu.
type segInfo struct {
	baseOffset  int64
	firstIndex  uint64
	prevTerm    uint64 // the term of the entry before the first
	id          uint64
	created     int64 // Unix ms
	size        int64 // bytes of frames, including the header
	nextOffset  int64
	nextIndex   uint64
	maxTS       int64 // -1: no batch
	maxTSOffset int64 // base offset of the batch with maxTS; -1: not known yet
	indexRecs   int   // records in the index file
	headerSize  int64
}

// seg is one segment. Its log file is open while it is pinned. The log pins the active segment from the first append
// on.
type seg struct {
	segInfo
	dir         string
	firstAppend time.Time // when this process appended its first batch; if zero, the creation time is used

	rebuild  iolock.Mutex // serializes rebuilds of the index
	checked  checked
	onDisk   atomic.Int64 // the position up to which the file itself was synced, unlike view.synced
	uncached int64        // the position up to which Log.Uncache has handled the file

	mu   iolock.Mutex // held while the file is opened or closed
	file vfs.File
	refs int
	gone bool // its files were deleted
}

func segmentName(base int64) string { return fmt.Sprintf("%020d", base) }

func (s *seg) logPath() string { return filepath.Join(s.dir, segmentName(s.baseOffset)+logSuffix) }

func (s *seg) indexPath() string { return filepath.Join(s.dir, segmentName(s.baseOffset)+indexSuffix) }

// pin returns the log file, and opens it if necessary. The file stays open until the matching call of unpin.
func (s *seg) pin(fsys vfs.FS) (vfs.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		if s.gone {
			return nil, fmt.Errorf("segment %d: %w", s.baseOffset, errGone)
		}
		f, err := s.open(fsys, os.O_RDWR)
		if err != nil {
			return nil, err
		}
		s.file = f
	}
	s.refs++
	return s.file, nil
}

// open opens the log file. A missing file is corruption, because setGone is called before a segment is deleted.
func (s *seg) open(fsys vfs.FS, flag int) (vfs.File, error) {
	f, err := fsys.OpenFile(s.logPath(), flag, 0)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: segment %d is missing: %w", ErrCorrupt, s.baseOffset, err)
	}
	return f, err
}

func (s *seg) unpin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refs--
	if s.refs == 0 {
		// Everything that must be durable has been synced, so an error from Close loses nothing.
		_ = s.file.Close()
		s.file = nil
	}
}

// errGone means that the segment was deleted, or replaced by a compaction.
var errGone = fmt.Errorf("%w: the segment is gone", ErrNotFound)

func (s *seg) isGone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone
}

func (s *seg) setGone() {
	s.mu.Lock()
	s.gone = true
	s.mu.Unlock()
}

// cursor is a frame boundary. The next frame begins at byte pos, with the given index and offset. maxTS is the largest
// timestamp of the earlier batches in the segment.
type cursor struct {
	s      *seg
	pos    int64
	index  uint64
	offset int64
	maxTS  int64
}

func (s *seg) begin() cursor {
	return cursor{s: s, pos: s.headerSize, index: s.firstIndex, offset: s.baseOffset, maxTS: -1}
}

// end returns the cursor after the last frame. view.mu or Log.wmu must be held.
func (s *seg) end() cursor {
	return cursor{s: s, pos: s.size, index: s.nextIndex, offset: s.nextOffset, maxTS: s.maxTS}
}
