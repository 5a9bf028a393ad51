package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// scrubStep is roughly how many bytes are read between two calls of the rate-limiting callback.
const scrubStep = 256 << 10

// Scrub verifies every byte of the log: headers, frames, and the indexes of closed segments. It rebuilds corrupt
// indexes, and returns ErrCorrupt if the log itself is corrupt. pace is called after each step with the number of bytes
// read; an error from it aborts the scrub. Reads and appends continue meanwhile. The files are opened separately, with
// advice to the kernel not to cache their pages for this read.
func (l *Log) Scrub(pace func(bytes int) error) error {
	for _, s := range l.view.segments() {
		var from *cursor // where the last step ended, so that a retry repeats only one step
		for done := false; !done; {
			read := 0
			err := l.withRetry(func(uint64) (err error) {
				from, read, done, err = l.scrubFrom(s, from)
				if err != nil && s.isGone() { // the file name may belong to another segment now
					return errGone
				}
				return err
			})
			if errors.Is(err, ErrNotFound) {
				break // deleted or truncated meanwhile
			}
			if err != nil {
				return err
			}
			if err := pace(read); err != nil {
				return err
			}
		}
		if err := l.scrubIndex(s, pace); err != nil {
			return err
		}
	}
	return nil
}

// scrubFrom verifies about scrubStep bytes of a segment. If the cursor is nil, it begins with the segment's header.
func (l *Log) scrubFrom(s *seg, from *cursor) (to *cursor, read int, done bool, err error) {
	f, err := s.open(l.o.FS, os.O_RDONLY)
	if err != nil {
		return from, 0, false, err
	}
	defer f.Close()
	vfs.NoReuse(f)
	begin, end := l.view.boundsOf(s)
	if end.pos <= begin.pos {
		return from, 0, true, nil // nothing was written yet
	}
	c := begin
	if from != nil {
		c = *from
	} else {
		t := &tail{f: f, size: begin.pos, read: new(int64)}
		switch h, err := t.header(); {
		case err != nil && isIO(err):
			return from, 0, false, err
		case err != nil:
			return from, 0, false, fmt.Errorf("segment %d: %w", s.baseOffset, err)
		case h.id != s.id || h.baseOffset != s.baseOffset || h.firstIndex != begin.index || h.prevTerm != s.prevTerm:
			return from, 0, false, fmt.Errorf("%w: segment %d: the header belongs to another segment",
				errBadFrame, s.baseOffset)
		}
	}
	if c.pos > end.pos {
		return from, 0, true, nil // truncated meanwhile; this process has written any later bytes itself
	}
	now := l.o.Now()
	next, err := l.checkFrames(f, c, end, scrubStep)
	if err != nil {
		return from, 0, false, err
	}
	s.checked.add(c.pos, next.pos, now)
	return &next, int(next.pos - c.pos), next.pos >= end.pos, nil
}

// isIO reports whether a file could not be read, as opposed to having invalid content.
func isIO(err error) bool {
	_, ok := errors.AsType[*fs.PathError](err)
	return ok
}

// scrubIndex checks the records of a closed segment's index.
func (l *Log) scrubIndex(s *seg, pace func(int) error) error {
	recs, active := l.view.indexRecords(s)
	if active || recs == 0 {
		return nil
	}
	err := func() error {
		f, n, err := loadIndex(l.o.FS, s, os.O_RDONLY)
		if err != nil {
			return err
		}
		if f == nil {
			return fmt.Errorf("%w: it is gone", ErrCorrupt)
		}
		defer f.Close()
		vfs.NoReuse(f)
		if n < recs {
			return fmt.Errorf("%w: %d records of %d", ErrCorrupt, n, recs)
		}
		before := indexRec{}
		for i := range recs {
			r, err := readRec(f, s.id, i)
			if err != nil {
				return err
			}
			if r.pos < before.pos || r.index < before.index || r.offset < before.offset {
				return fmt.Errorf("%w: record %d is out of order", ErrCorrupt, i)
			}
			before = r
		}
		return nil
	}()
	if err != nil {
		if s.isGone() {
			return nil
		}
		l.o.Logger.Warn("index is damaged", "path", s.indexPath(), "error", err)
		if err := l.rebuildIndex(s); err != nil && !errors.Is(err, ErrNotFound) {
			l.o.Logger.Warn("index not rebuilt", "path", s.indexPath(), "error", err)
		}
	}
	return pace(recs * recSize)
}
