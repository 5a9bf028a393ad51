package share

import (
	"errors"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// eachRecord calls f with the records of the current batch from offset first to last, until it returns false. A marker has none.
//
// A compressed record may be too large to be brought into memory. From that one on the records of the batch are not whole: they have
// nothing but their offsets.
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

// matchingSpans returns the parts of want whose records the group's filter matches. more says that it has stopped at as many as can be locked.
// A record that is not whole counts as a match: it may be one.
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
