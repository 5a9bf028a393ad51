package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// reader reads batches from the log or the object store, in the same way on every replica. Partition.Read and
// Partition.ReadFollower decide first whether the replica may answer, and up to which offset. Any goroutine may use it.
// It has no state, and takes Partition.mu only to look up aborted transactions.
//
// It returns only committed records.
type reader struct {
	*env
	*progress
	search *logSearch
	sleep  *Sleep
}

// readConsistent calls readRanges until the ranges and the aborted transactions come from the same compaction state.
func (rd *reader) readConsistent(r ReadRequest, res ReadResult, limit int64) (ReadResult, error) {
	// Records that the client must not see are replaced by an empty batch.
	if r.Withhold {
		return rd.readWithheld(r, res, limit), nil
	}
	if purged := rd.Purged(); r.Offset < purged {
		out := rd.readWithheld(r, res, min(limit, purged))
		out.More = out.More || purged < limit
		return out, nil
	}

	// The reads of the ranges and of the aborted transactions are separate steps.
	for {
		cleaned := rd.records.Cleaned().Offset
		out, err := rd.readRanges(r, res, limit)
		if err != nil || !r.ReadCommitted || rd.records.Cleaned().Offset == cleaned {
			return out, err
		}
		out.Release() // a compaction finished between reading the ranges and the aborted transactions
	}
}

// readWithheld adds a batch without records to res, as compaction would leave it.
func (rd *reader) readWithheld(r ReadRequest, res ReadResult, limit int64) ReadResult {
	if r.MaxBytes < record.HeaderSize && !r.MinOne {
		res.More = true
		return res
	}

	end := min(limit, r.Offset+math.MaxInt32)
	batch := record.BuildEmpty(int32(end - r.Offset))
	batch.SetBaseOffset(r.Offset)
	batch.SetLeaderEpoch(rd.EpochAt(end - 1))
	res.Ranges = []segment.Range{{
		File: blockFile{bytes.NewReader(batch)}, Len: len(batch), Release: func() {}, NextOffset: end,
	}}
	res.Bytes, res.More = len(batch), end < limit
	return res
}

// readRanges adds the ranges to res, and with ReadCommitted their aborted transactions.
func (rd *reader) readRanges(r ReadRequest, res ReadResult, limit int64) (ReadResult, error) {
	// Try the local files first.
	var err error
	res.Ranges, err = rd.records.ReadRecords(r.Offset, limit, r.MaxBytes, r.MinOne)
	if rd.tier.evicted(r.Offset, res.Ranges, err) {
		return rd.readEvicted(r, res, limit)
	}
	if err != nil {
		if errors.Is(err, segment.ErrNotFound) && r.Offset < rd.LogStart() {
			return rd.offsets(), ErrOffsetOutOfRange
		}
		return res, fmt.Errorf("%w: read at offset %d: %w", ErrStorage, r.Offset, rd.life.checkReadError(err))
	}

	// Describe what was found.
	for i := range res.Ranges {
		res.Bytes += res.Ranges[i].Len
	}
	end := r.Offset
	if n := len(res.Ranges); n > 0 {
		end = res.Ranges[n-1].NextOffset
		rd.checkCommitted(end, limit)
	}
	res.More = end < limit && (res.Bytes > 0 || !r.MinOne) // compaction leaves offsets without batches

	// The aborted transactions are read after the ranges, so that a deletion in between is detected.
	if r.ReadCommitted && len(res.Ranges) > 0 {
		if res.Aborted, err = rd.AbortedTxns(r.Offset, end); err != nil {
			res.Release()
			if errors.Is(err, ErrOffsetOutOfRange) || r.Offset < rd.LogStart() {
				return rd.offsets(), ErrOffsetOutOfRange
			}
			return rd.offsets(), fmt.Errorf("%w: %w", ErrStorage, err)
		}
	}
	return res, nil
}

// readEvicted is readRanges for an offset that is only in the object store.
func (rd *reader) readEvicted(r ReadRequest, res ReadResult, limit int64) (ReadResult, error) {
	if r.MaxBytes <= 0 && !r.MinOne {
		res.More = true
		return res, nil
	}
	read, err := rd.tier.read(tiered.Query{
		Offset: r.Offset, Limit: limit, MaxBytes: r.MaxBytes, MinOne: r.MinOne, Aborted: r.ReadCommitted,
		AheadUntil: rd.LocalStart(),
	})
	switch {
	case errors.Is(err, ErrDownloading):
		res.Downloading = true
		return res, nil
	case err != nil:
		return rd.offsets(), err
	case len(read.Parts) == 0 && read.Next > r.Offset && read.Next < limit:
		r.Offset = read.Next
		return rd.readRanges(r, res, limit)
	}
	for _, part := range read.Parts {
		res.Ranges = append(res.Ranges, segment.Range{
			File: blockFile{bytes.NewReader(part.Data)}, Len: len(part.Data),
			Release: part.Release, NextOffset: part.Next,
		})
		res.Bytes += len(part.Data)
	}
	res.Aborted, res.More = abortedOf(read), read.Next < limit && (res.Bytes > 0 || !r.MinOne)
	return res, nil
}

// ReadBatch reads the whole batch that contains offset, or the next batch if compaction has removed the offset. It
// works on any replica, and uses buf if buf is large enough.
//
// All records below the offset end must be committed. That offset may exceed the high watermark, because a Ledger sees
// a batch before the high watermark advances. ReadBatch fails with ErrOffsetOutOfRange if offset is below the log
// start, or if there is no batch in [offset, end). It does not wait for the object store: see ErrDownloading.
func (rd *reader) ReadBatch(offset, end int64, buf []byte) (record.Batch, error) {
	return rd.ReadBatches(offset, end, 1, buf)
}

// ReadBatches is like ReadBatch, but further whole batches may follow the first one, up to a total of maxBytes.
func (rd *reader) ReadBatches(offset, end int64, maxBytes int, buf []byte) ([]byte, error) {
	switch {
	case rd.life.isClosing():
		return nil, ErrClosed
	case offset < rd.LogStart() || offset >= end:
		return nil, ErrOffsetOutOfRange
	}
	ranges, err := rd.records.ReadOffsets(offset, end, maxBytes, true)
	if rd.tier.evicted(offset, ranges, err) {
		return rd.tier.readEvictedBatch(offset, end, min(end, rd.LocalStart()), buf)
	}
	if err == nil && len(ranges) == 0 {
		return nil, ErrOffsetOutOfRange
	}
	if err == nil {
		buf, err = rd.readWithinBudget(ranges[0], buf)
		for i := range ranges {
			ranges[i].Release()
		}
	}
	switch {
	case err == nil:
		return buf, nil
	case errors.Is(err, segment.ErrClosed):
		return nil, ErrClosed
	case errors.Is(err, segment.ErrNotFound) && offset < rd.LogStart(): // the log start moved meanwhile
		return nil, ErrOffsetOutOfRange
	}
	return nil, fmt.Errorf("%w: read at offset %d: %w", ErrStorage, offset, rd.life.checkReadError(err))
}

// readRange reads r into buf, or into a new buffer if buf is too small.
func readRange(r segment.Range, buf []byte) ([]byte, error) {
	if r.Len < record.HeaderSize {
		return buf, segment.ErrCorrupt
	}
	if cap(buf) < r.Len {
		buf = make([]byte, r.Len)
	}
	buf = buf[:r.Len]
	_, err := r.File.ReadAt(buf, r.Pos)
	return buf, err
}

// readWithinBudget is readRange, but waits while too many large batches are being read. A change of a policy, for
// example, makes all queues read their first message at once.
func (rd *reader) readWithinBudget(r segment.Range, buf []byte) ([]byte, error) {
	if r.Len > max(cap(buf), memory.Small) {
		size := int64(r.Len)
		_ = rd.o.Memory.Reads.Acquire(context.Background(), size) // it waits only for other reads
		defer rd.o.Memory.Reads.Release(size)
		memory.MakeRoom(r.Len)
	}
	return readRange(r, buf)
}

// AbortedTxns returns the aborted transactions that overlap the offsets [from, to) below the high watermark, in the
// order of their markers. FirstOffset may lie before the range, unless the transaction is too old for the index and is
// found by a scan. It fails with ErrOffsetOutOfRange if the range begins below the log start.
func (rd *reader) AbortedTxns(from, to int64) ([]AbortedTxn, error) {
	rd.mu.Lock()
	if from < rd.logStart.Load() { // the index does not keep transactions below the log start
		rd.mu.Unlock()
		return nil, ErrOffsetOutOfRange
	}
	// Below the compacted offset no aborted record remains, and the markers may be gone too.
	from = max(from, rd.records.Cleaned().Offset)
	out, indexed := rd.producers.abortedTxns(from, to)
	rd.mu.Unlock()
	if indexed {
		return out, nil
	}
	return rd.search.walkAborted(from, to)
}

// EpochAt returns the leader epoch of the record at offset. At the end of the log, it returns the epoch that the next
// record will have. It returns -1 for an offset outside the log, and for some offsets in the object store.
func (rd *reader) EpochAt(offset int64) int32 {
	if offset == 0 && rd.sleep.Unwritten() {
		return UnwrittenEpoch
	}
	epoch, ok := rd.records.EpochAt(offset)
	if !ok {
		return rd.tier.evictedEpoch(offset)
	}
	return epoch
}

// Purged returns the offset below which a queue was purged, or 0. Clients that read the log get no records below it.
func (rd *reader) Purged() int64 {
	if rd.ledger == nil {
		return 0
	}
	return rd.ledger.Purged()
}

// checkCommitted panics unless a read that has ended at the offset end has kept its limit, and that limit is committed.
func (rd *reader) checkCommitted(end, limit int64) {
	if !invariants.Enabled {
		return
	}
	if hw := rd.HighWatermark(); end > limit || limit > hw {
		panic(fmt.Sprintf("partition: a read ends at offset %d: limit %d, high watermark %d", end, limit, hw))
	}
}
