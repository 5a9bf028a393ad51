package partition

import (
	"context"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/protocol/record"
)

// firstEvicted finds the first record in the offsets [start, end) of the object store with timestamp >= ts.
func (t *Tier) firstEvicted(ctx context.Context, start, end, ts int64) (timedOffset, error) {
	found := noOffset
	err := t.scanEvicted(ctx, start, end, &ts, func(r timedOffset) bool {
		found = r
		return false
	})
	return found, err
}

// newestEvicted finds the first record with the largest timestamp in the offsets [start, end) of the object store, if
// that timestamp is at least ts.
func (t *Tier) newestEvicted(ctx context.Context, start, end, ts int64) (timedOffset, error) {
	upper := int64(-1)
	for _, o := range t.Objects() {
		if o.To > start && o.From < end {
			upper = max(upper, o.MaxTime)
		}
		if o.From >= start && o.StoredTo <= min(end, o.To) {
			ts = max(ts, o.MaxTime)
		}
	}
	if upper < ts {
		return noOffset, nil
	}
	found, err := t.firstEvicted(ctx, start, end, upper)
	if err != nil || found.offset >= 0 {
		return found, err
	}
	// The largest timestamp of an object belongs to a record outside the range.
	err = t.scanEvicted(ctx, start, end, &ts, func(r timedOffset) bool {
		found, ts = r, r.timestamp+1
		return r.timestamp < upper
	})
	return found, err
}

// scanEvicted calls visit with each record in the offsets [start, end) of the object store whose timestamp is at least
// *ts, until visit returns false. visit may raise *ts. Only blocks with such a timestamp are downloaded.
func (t *Tier) scanEvicted(ctx context.Context, start, end int64, ts *int64, visit func(timedOffset) bool) error {
	if start >= end || t.list.Load().empty() {
		return nil
	}
	reader, err := t.openReader()
	if err != nil {
		return err
	}
	var b record.Batch
	for at, blockEnd, more := start, start, true; more && at < end; {
		err := t.await(ctx, func() (err error) {
			if at >= blockEnd {
				from, to, err := reader.Locate(t.Objects(), at, end, *ts)
				if err != nil {
					return tierError(at, err)
				}
				at, blockEnd = from, min(to, end)
			}
			if at < end {
				b, err = t.readEvictedBatch(at, blockEnd, 0, b)
			}
			return err
		})
		switch {
		case errors.Is(err, ErrOffsetOutOfRange) && at >= t.replica.LogStart(): // the rest of the block has no batch
			at = blockEnd
			continue
		case err != nil || at >= end:
			return err
		case b.MaxTimestamp() >= *ts:
			err = record.Scan(b, record.Limits{}, func(r *record.Record) bool {
				if r.Offset >= start && r.Timestamp >= *ts {
					more = visit(timedOffset{r.Offset, r.Timestamp, b.LeaderEpoch()})
				}
				return more
			})
		}
		if err != nil {
			return fmt.Errorf("%w: batch at offset %d: %w", ErrRemote, at, err)
		}
		at = b.NextOffset()
	}
	return nil
}
