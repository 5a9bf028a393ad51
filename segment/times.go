package segment

import (
	"errors"
	"fmt"
	"sort"
)

// EpochEnd answers OffsetForLeaderEpoch. It returns the largest known epoch <= epoch and its end offset, which is
// NextOffset for the last epoch. For an epoch before the first known one, whose records are deleted, it returns the
// start of the first known epoch. It returns -1, -1 if the log has no epoch.
func (l *Log) EpochEnd(epoch int32) (int32, int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if epoch < 0 || len(l.terms) == 0 {
		return -1, -1
	}
	i := sort.Search(len(l.terms), func(i int) bool { return l.terms[i].term > uint64(epoch) })
	switch {
	case i == 0:
		return epoch, l.terms[0].offset
	case i == len(l.terms):
		return int32(l.terms[i-1].term), l.nextOffset
	}
	return int32(l.terms[i-1].term), l.terms[i].offset
}

// EpochAt returns the leader epoch of the batch that contains offset, or would contain it. It does no I/O.
func (l *Log) EpochAt(offset int64) (int32, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segs) == 0 || offset < l.segs[0].baseOffset || offset > l.nextOffset {
		return -1, false
	}
	i := sort.Search(len(l.terms), func(i int) bool { return l.terms[i].offset > offset })
	if i == 0 {
		return -1, false
	}
	return int32(l.terms[i-1].term), true
}

// OffsetForTime returns the base offset of the first batch after the log start with a max timestamp >= ts (ms). The
// caller finds the record within the batch.
func (l *Log) OffsetForTime(ts int64) (offset int64, ok bool, err error) {
	err = l.withRetry(func(uint64) error {
		offset, ok = 0, false
		l.mu.RLock()
		start := l.startOffset
		segs := make([]cursor, 0, len(l.segs))
		for _, s := range l.segs {
			if s.maxTS >= ts && s.nextOffset > start {
				segs = append(segs, s.end())
			}
		}
		l.mu.RUnlock()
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
	l.mu.RLock()
	ts, offset = -1, -1
	var at, split cursor
	for _, s := range l.segs {
		switch {
		case s.nextOffset <= from || s.maxTS <= ts:
		case s.baseOffset < from && s.maxTSOffset < from:
			split = s.end() // the segment's maximum may be in a batch below the requested offset
		default:
			ts, offset, at = s.maxTS, s.maxTSOffset, s.end()
		}
	}
	gen := l.layoutVersion()
	l.mu.RUnlock()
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
	l.mu.Lock()
	if gen == l.layoutVersion() && at.s.maxTS == ts {
		at.s.maxTSOffset = o
	}
	l.mu.Unlock()
	return ts, o, nil
}
