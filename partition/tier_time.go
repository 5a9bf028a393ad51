package partition

import (
	"context"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/protocol/record"
)

// timedOffset is the result of a lookup by time.
type timedOffset struct {
	offset, timestamp int64
	epoch             int32
}

var noOffset = timedOffset{-1, -1, -1}

// OffsetForTime finds the first record below the high watermark with timestamp >= ts. If there is none, it returns
// offset -1 after a majority has confirmed the leadership (safety rule 16). It may wait for the object store.
func (p *Partition) OffsetForTime(ctx context.Context, ts int64) (offset, timestamp int64, epoch int32, err error) {
	return p.acrossTiers(func(start, local int64) (found timedOffset, err error) {
		if found, err = p.firstEvicted(ctx, start, local, ts); err == nil && found.offset < 0 {
			found.offset, found.timestamp, found.epoch, err = p.localOffsetForTime(ctx, ts)
		}
		return found, err
	})
}

// OffsetForMaxTime answers ListOffsets -3: the first record with the largest timestamp below the high watermark. It may
// wait for the object store.
func (p *Partition) OffsetForMaxTime(ctx context.Context) (offset, timestamp int64, epoch int32, err error) {
	return p.acrossTiers(func(start, local int64) (found timedOffset, err error) {
		if found.offset, found.timestamp, found.epoch, err = p.localOffsetForMaxTime(ctx); err != nil {
			return found, err
		}
		older, err := p.newestEvicted(ctx, start, local, max(found.timestamp, 0))
		if older.offset >= 0 {
			found = older
		}
		return found, err
	})
}

// acrossTiers runs a lookup on the serving leader. The offsets [start, local) are only in the object store. The lookup
// is repeated if segments were evicted meanwhile, because it may have missed their records in both places.
func (p *Partition) acrossTiers(lookup func(start, local int64) (timedOffset, error),
) (offset, timestamp int64, epoch int32, err error) {
	for {
		if _, err := p.serving(); err != nil {
			return -1, -1, -1, err
		}
		local := p.records().StartOffset() // unlike fileStart, it never lags
		start := p.LogStart()
		found, err := lookup(start, local)
		switch {
		case errors.Is(err, ErrOffsetOutOfRange) && p.LogStart() > start: // retention has dropped an object
		case p.records().StartOffset() != local && !p.tier.list.Load().empty() && !errors.Is(err, ErrDownloading):
		case err != nil:
			return -1, -1, -1, err
		default:
			return found.offset, found.timestamp, found.epoch, nil
		}
	}
}

// firstEvicted finds the first record in the offsets [start, end) of the object store with timestamp >= ts.
func (p *Partition) firstEvicted(ctx context.Context, start, end, ts int64) (timedOffset, error) {
	found := noOffset
	err := p.scanEvicted(ctx, start, end, &ts, func(r timedOffset) bool {
		found = r
		return false
	})
	return found, err
}

// newestEvicted finds the first record with the largest timestamp in the offsets [start, end) of the object store, if
// that timestamp is at least ts.
func (p *Partition) newestEvicted(ctx context.Context, start, end, ts int64) (timedOffset, error) {
	upper := int64(-1)
	for _, o := range p.TieredObjects() {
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
	found, err := p.firstEvicted(ctx, start, end, upper)
	if err != nil || found.offset >= 0 {
		return found, err
	}
	// The largest timestamp of an object belongs to a record outside the range.
	err = p.scanEvicted(ctx, start, end, &ts, func(r timedOffset) bool {
		found, ts = r, r.timestamp+1
		return r.timestamp < upper
	})
	return found, err
}

// scanEvicted calls visit with each record in the offsets [start, end) of the object store whose timestamp is at least
// *ts, until visit returns false. visit may raise *ts. Only blocks with such a timestamp are downloaded.
func (p *Partition) scanEvicted(ctx context.Context, start, end int64, ts *int64, visit func(timedOffset) bool) error {
	if start >= end || p.tier.list.Load().empty() {
		return nil
	}
	reader, err := p.tierReader()
	if err != nil {
		return err
	}
	var b record.Batch
	for at, blockEnd, more := start, start, true; more && at < end; {
		err := p.awaitTier(ctx, func() (err error) {
			if at >= blockEnd {
				from, to, err := reader.Locate(p.TieredObjects(), at, end, *ts)
				if err != nil {
					return tierError(at, err)
				}
				at, blockEnd = from, min(to, end)
			}
			if at < end {
				b, err = p.readEvictedBatch(at, blockEnd, 0, b)
			}
			return err
		})
		switch {
		case errors.Is(err, ErrOffsetOutOfRange) && at >= p.LogStart(): // the rest of the block has no batch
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
