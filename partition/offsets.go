package partition

import (
	"context"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// localOffsetForTime is OffsetForTime for the local files.
func (p *Partition) localOffsetForTime(ctx context.Context, ts int64) (offset, timestamp int64, epoch int32, err error) {
	start := p.LogStart()
	at, ok, err := p.records().OffsetForTime(ts)
	if err != nil {
		return -1, -1, -1, fmt.Errorf("%w: %w", ErrStorage, p.checkReadError(err))
	}
	if ok {
		offset, timestamp, epoch, err = p.firstRecord(max(at, start), func(r *record.Record) bool {
			return r.Timestamp >= ts && r.Offset >= start
		}, func(b record.Batch) bool { return b.MaxTimestamp() >= ts })
		if err != nil || offset >= 0 {
			return offset, timestamp, epoch, err
		}
	}
	return -1, -1, -1, p.VerifyLeader(ctx)
}

// localOffsetForMaxTime is OffsetForMaxTime for the local files.
func (p *Partition) localOffsetForMaxTime(ctx context.Context) (offset, timestamp int64, epoch int32, err error) {
	// Keep the maximum across iterations. Under steady load, a new lookup would always find an uncommitted batch.
	ts, at := int64(-1), int64(-1)
	for {
		if _, err := p.serving(); err != nil {
			return -1, -1, -1, err
		}
		changed, start := p.Changed(), p.LogStart()
		if at < start {
			if ts, at, err = p.maxTime(start); err != nil {
				return -1, -1, -1, err
			}
		}
		if at < 0 {
			return -1, -1, -1, p.VerifyLeader(ctx)
		}
		if at < p.HighWatermark() {
			return p.firstRecord(max(at, start), func(r *record.Record) bool {
				return r.Timestamp >= ts && r.Offset >= start
			}, func(b record.Batch) bool { return b.MaxTimestamp() >= ts })
		}
		select { // the batch with the largest timestamp is being committed
		case <-changed:
		case <-ctx.Done():
			return -1, -1, -1, ctx.Err()
		case <-p.life.closing:
			return -1, -1, -1, ErrClosed
		}
	}
}

// maxTime returns the largest timestamp of the records at or above the offset start, and an offset from which to search
// for the record with that timestamp. It returns -1, -1 if there are no records.
func (p *Partition) maxTime(start int64) (ts, at int64, err error) {
	ts, at = p.records().MaxTimestamp(start)
	if at < 0 || at >= start {
		return ts, at, nil
	}
	// The batch with the largest timestamp spans the log start, so the record with that timestamp may be deleted.
	ts, end := -1, start
	_, _, _, err = p.firstRecord(start, func(r *record.Record) bool {
		if r.Offset >= start {
			ts = max(ts, r.Timestamp)
		}
		return r.Offset == end-1
	}, func(b record.Batch) bool {
		end = b.NextOffset()
		return true
	})
	if later, at := p.records().MaxTimestamp(end); later > ts {
		return later, at, err
	}
	return ts, start, err
}

// firstRecord returns the first record for which the function match returns true. The search starts with the batch that
// contains the offset in the argument from. If the function may returns false for a batch header, the batch is skipped
// without reading its records, because there can be many such batches.
func (p *Partition) firstRecord(from int64, match func(*record.Record) bool, may func(record.Batch) bool,
) (offset, timestamp int64, epoch int32, err error) {
	offset, timestamp, epoch = -1, -1, -1
	hw := p.HighWatermark()
	var buf []byte
	for from < hw && offset < 0 {
		ranges, err := p.records().ReadOffsets(from, hw, 1, true)
		if err != nil {
			if errors.Is(err, segment.ErrNotFound) && from < p.LogStart() {
				from = p.LogStart()
				continue
			}
			return -1, -1, -1, fmt.Errorf("%w: read at offset %d: %w", ErrStorage, from, p.checkReadError(err))
		}
		if len(ranges) == 0 {
			break
		}
		header := ranges[0]
		header.Len = min(header.Len, record.HeaderSize)
		buf, err = readRange(header, buf)
		if err == nil && may(record.Batch(buf)) {
			buf, err = readRange(ranges[0], buf)
		}
		for i := range ranges {
			ranges[i].Release()
		}
		if err != nil {
			return -1, -1, -1, fmt.Errorf("%w: read at offset %d: %w", ErrStorage, from, p.checkReadError(err))
		}
		b := record.Batch(buf)
		if may(b) {
			err := record.Scan(b, record.Limits{}, func(r *record.Record) bool {
				if match(r) {
					offset, timestamp, epoch = r.Offset, r.Timestamp, b.LeaderEpoch()
					return false
				}
				return true
			})
			if err != nil {
				return -1, -1, -1, fmt.Errorf("%w: batch at offset %d: %w", ErrCorrupt, from, err)
			}
		}
		from = b.LastOffset() + 1
	}
	return offset, timestamp, epoch, nil
}

// EpochAt returns the leader epoch of the record at offset. At the end of the log, it returns the epoch that the next
// record will have. It returns -1 for an offset outside the log, and for some offsets in the object store.
func (p *Partition) EpochAt(offset int64) int32 {
	if offset == 0 && p.Unwritten() {
		return UnwrittenEpoch
	}
	epoch, ok := p.records().EpochAt(offset)
	if !ok {
		return p.evictedEpoch(offset)
	}
	return epoch
}

// EpochEnd answers OffsetForLeaderEpoch on the serving leader, from committed entries. It returns the largest known
// epoch <= epoch and its end offset (for deleted epochs, see segment.Log.EpochEnd), or -1, -1 for a future epoch.
//
// An end offset below the high watermark is final. Any other answer may make a consumer rewind, so a majority must
// first confirm that this replica still leads (safety rule 16).
func (p *Partition) EpochEnd(ctx context.Context, epoch int32) (int32, int64, error) {
	if _, err := p.serving(); err != nil {
		return -1, -1, err
	}
	e, end, sure := p.epochEnd(epoch)
	if sure {
		return e, end, nil
	}
	if err := p.VerifyLeader(ctx); err != nil {
		return -1, -1, err
	}
	e, end, _ = p.epochEnd(epoch)
	return e, end, nil
}

// epochEnd computes the answer of EpochEnd from the local state. The result sure is true if every leader would give the
// same answer.
func (p *Partition) epochEnd(epoch int32) (e int32, end int64, sure bool) {
	hw := p.HighWatermark()
	if now, ok := p.Leading(); ok {
		if epoch == now || p.appointedSince(now, epoch) {
			return epoch, hw, false
		}
		if epoch > now {
			return -1, -1, false
		}
	}
	e, end = p.records().EpochEnd(epoch)
	if e < 0 {
		return -1, -1, false
	}
	// If an epoch's records are deleted, its end offset is reported as the log start, which is only an estimate.
	return e, min(end, hw), end < hw && end > p.LocalStart()
}
