package share

import (
	"errors"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// eachRecord calls f with the records of the current batch whose offsets are in [first, last], until f returns false.
// It skips control batches.
//
// A compressed record may be too large to buffer. That record and the rest of the batch are then passed to f with only
// their offsets, and with the argument `whole` set to false.
func eachRecord(it *partition.BatchIterator, first, last int64, f func(rec *record.Record, whole bool) bool) error {
	data, err := it.Load()
	if err != nil || data.Control() {
		return err
	}
	err = record.ForEach(data, record.Limits{}, func(rec *record.Record) bool {
		if rec.Offset < first {
			return true
		}
		first = rec.Offset + 1
		return rec.Offset <= last && f(rec, true)
	})
	if !errors.Is(err, record.ErrTooLarge) {
		return err
	}
	return record.Scan(data, record.Limits{}, func(rec *record.Record) bool {
		return rec.Offset < first || (rec.Offset <= last && f(&record.Record{Offset: rec.Offset}, false))
	})
}

// matchingSpans returns the parts of the given span whose records match the group's filter. The result `more` is true
// if the search stopped at the group's lock limit. A record that is too large to examine counts as a match.
func matchingSpans(it *partition.BatchIterator, want span, set *settings) (found []span, more bool, err error) {
	n := int64(0)
	err = eachRecord(it, want.first, want.last, func(rec *record.Record, whole bool) bool {
		if whole && !set.match(rec) {
			return true
		}
		if k := len(found) - 1; k >= 0 && found[k].last+1 == rec.Offset {
			found[k].last++
		} else {
			found = append(found, want.cut(rec.Offset, rec.Offset))
		}
		n++
		more = n >= set.MaxLocks
		return !more
	})
	return found, more, err
}
