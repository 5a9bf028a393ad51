package segment

import (
	"errors"
	"fmt"
)

// OffsetForTime returns the base offset of the first batch after the log start with a max timestamp >= ts (ms). The
// caller finds the record within the batch.
func (l *Log) OffsetForTime(ts int64) (offset int64, ok bool, err error) {
	err = l.withRetry(func(uint64) error {
		offset, ok = 0, false
		segs, start := l.view.segmentsSince(ts)
		for _, end := range segs {
			offset, ok, err = l.firstAtTime(end, ts, start)
			if ok || err != nil {
				return err
			}
		}
		return nil
	})
	return offset, ok, err
}

// firstAtTime finds the first batch in a segment that has a timestamp of at least ts and ends after the offset in the
// argument start.
func (l *Log) firstAtTime(end cursor, ts, start int64) (offset int64, ok bool, err error) {
	from := l.floor(end.s, func(r indexRec) bool { return r.maxTS < ts })
	if from.offset < start {
		if c := l.floor(end.s, func(r indexRec) bool { return r.offset <= start }); c.pos > from.pos {
			from = c
		}
	}
	_, err = l.walkTo(from, end.pos, func(h *head) bool {
		if h.Type == Batch && h.NextOffset > start && batchTime(&h.Entry) >= ts {
			offset, ok = h.BaseOffset, true
		}
		return !ok
	})
	return offset, ok, err
}

// maxTimestampAfter finds the largest timestamp among a segment's batches that end after the given offset. It also
// returns the base offset of the first batch with that timestamp.
func (l *Log) maxTimestampAfter(end cursor, from int64) (ts, offset int64, err error) {
	ts, offset = -1, -1
	_, err = l.walkTo(l.floor(end.s, func(r indexRec) bool { return r.offset <= from }), end.pos, func(h *head) bool {
		if t := batchTime(&h.Entry); t > ts && h.NextOffset > from {
			ts, offset = t, h.BaseOffset
		}
		return true
	})
	return ts, offset, err
}

// MaxTimestamp returns the largest timestamp among the batches that end after the given offset, and the base offset of
// the first batch with that timestamp. It returns -1, -1 if there is no such batch.
func (l *Log) MaxTimestamp(from int64) (ts, offset int64) {
	_ = l.withRetry(func(uint64) error {
		var err error
		ts, offset, err = l.maxTimestamp(from)
		return err
	})
	return ts, offset
}

// maxTimestamp implements MaxTimestamp. The only error that it returns is errGone. It logs other errors, and then gives
// an approximate result.
func (l *Log) maxTimestamp(from int64) (ts, offset int64, _ error) {
	found := l.view.findLatest(from)
	ts, offset = found.ts, found.offset
	at, split := found.at, found.split
	if split.s != nil && split.maxTS >= ts {
		latest, o, err := l.maxTimestampAfter(split, from)
		if errors.Is(err, errGone) {
			return ts, offset, err
		}
		if err != nil {
			l.o.Logger.Warn("largest timestamp not found", "dir", l.o.Dir, "from", from, "error", err)
		}
		if latest >= ts {
			return latest, o, nil
		}
	}
	if ts < 0 || offset >= 0 {
		return ts, offset, nil
	}
	o, ok, err := l.firstAtTime(at, ts, at.s.baseOffset)
	if errors.Is(err, errGone) {
		return ts, at.s.baseOffset, err
	}
	if err != nil || !ok {
		l.o.Logger.Warn("batch of the largest timestamp not found", "dir", l.o.Dir, "error", fmt.Errorf("timestamp %d: %w", ts, err))
		return ts, at.s.baseOffset, nil
	}
	l.view.setLatestOffset(found, o)
	return ts, o, nil
}
