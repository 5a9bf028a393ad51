package segment

import (
	"errors"
	"fmt"
	"io/fs"
)

// CheckSizes returns ErrCorrupt if the file of a segment is missing or shorter than its frames (safety rule 12). It
// reads no data.
func (l *Log) CheckSizes() error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	for _, s := range l.view.segments() {
		info, err := l.o.FS.Stat(s.logPath())
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: segment %d is missing: %w", ErrCorrupt, s.baseOffset, err)
		}
		if err != nil {
			return err
		}
		if err := s.checkSize(info.Size()); err != nil {
			return err
		}
	}
	return nil
}

// checkSize compares the size of the segment's file with the known end of its frames. The log's wmu must be held.
func (s *seg) checkSize(fileBytes int64) error {
	if fileBytes < s.size {
		return fmt.Errorf("%w: segment %d has %d of its %d bytes", ErrCorrupt, s.baseOffset, fileBytes, s.size)
	}
	return nil
}
