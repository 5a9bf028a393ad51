package segment

import "github.com/balsa-broker/balsa/protocol/record"

// Compaction leaves batches without records in the log, because replicas rebuild the state of producers from them.
// Consumers have no use for them, and some clients (segmentio/kafka-go) crash on two in a row, so ReadRecords skips
// them.
//
// Skipping requires the header of every batch, which an ordinary read does not need. The log therefore tracks the end
// of the last empty batch that it has seen, and reads above that offset take the ordinary path. That offset need not be
// stored on disk: this process writes or verifies every frame before serving it (checked.go), and calls noteEmpty in
// both cases.

// empty reports whether e is a batch without records.
func (e *Entry) empty() bool { return e.Type == Batch && e.Size == record.HeaderSize }

// noteEmpty must be called with each frame before that frame is marked as checked. It needs no lock.
func (v *view) noteEmpty(e *Entry) {
	if !e.empty() {
		return
	}
	for {
		end := v.emptyEnd.Load()
		if end >= e.NextOffset || v.emptyEnd.CompareAndSwap(end, e.NextOffset) {
			return
		}
	}
}

// hasEmptyFrom reports whether a known empty batch ends after offset. It needs no lock.
func (v *view) hasEmptyFrom(offset int64) bool { return offset < v.emptyEnd.Load() }

// ReadRecords is ReadOffsets without the batches that have no records. If only such batches are left below limit, it
// returns the last of them, so that the reader's position still reaches limit.
func (l *Log) ReadRecords(offset, limit int64, maxBytes int, minOne bool) ([]Range, error) {
	if !l.view.hasEmptyFrom(offset) {
		out, err := l.ReadOffsets(offset, limit, maxBytes, minOne)
		if err != nil || !l.view.hasEmptyFrom(offset) {
			return out, err
		}
		releaseAll(out) // an empty batch was discovered during the read
	}
	var out []Range
	err := l.withRetry(func(gen uint64) error {
		releaseAll(out)
		out = nil
		c, err := l.locateOffset(offset)
		if err != nil || c.s == nil {
			return err
		}
		g := collector{limit: limit, left: maxBytes, minOne: minOne, room: maxRanges, skipEmpty: true}
		out, err = l.collect(c, &g, gen)
		if err != nil || len(out) > 0 || g.skipped.from.s == nil {
			return err
		}
		r, err := l.rangeOf(g.skipped.from, g.skipped.to, gen)
		if err != nil {
			return err
		}
		out = []Range{r}
		return l.checkRange(r.File, g.skipped.from, g.skipped.to)
	})
	if err != nil {
		releaseAll(out)
		return nil, err
	}
	return out, nil
}

func releaseAll(ranges []Range) {
	for _, r := range ranges {
		r.Release()
	}
}
