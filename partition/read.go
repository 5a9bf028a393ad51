package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// ReadRequest asks for batches from Offset on.
type ReadRequest struct {
	Offset           int64
	CurrentEpoch     int32 // -1: not checked
	LastFetchedEpoch int32 // -1: not checked (KIP-320/595 divergence)
	MaxBytes         int
	MinOne           bool // return the first batch even if it exceeds MaxBytes
	ReadCommitted    bool
	// Withhold replaces the records with an empty batch, which takes the reader past them.
	Withhold bool
}

// ReadResult holds the data for a Fetch response. Its ranges are pinned until Release.
type ReadResult struct {
	Ranges           []segment.Range
	Bytes            int
	More             bool         // there is more to read than MaxBytes allowed
	Downloading      bool         // the records are being downloaded from the object store; see ErrDownloading
	Aborted          []AbortedTxn // with ReadCommitted: the aborted transactions that may overlap the ranges
	HighWatermark    int64
	LastStableOffset int64
	LogStartOffset   int64
	Diverging        bool // DivergingEpoch and DivergingEnd are set
	DivergingEpoch   int32
	DivergingEnd     int64
}

// Release unpins the ranges. It may be called on a zero result, and more than once.
func (r *ReadResult) Release() {
	for i := range r.Ranges {
		r.Ranges[i].Release()
	}
	r.Ranges = nil
}

// verifyLimit limits the wait for a majority to confirm the leadership during a read.
const verifyLimit = 5 * time.Second

// Read returns committed batches on the serving leader. It asks a majority to confirm that this replica still leads
// only in two cases: before it reports a divergence, and when the offset is above the high watermark (safety rule 16).
// The offsets in the result are valid even if the error is ErrOffsetOutOfRange.
func (p *Partition) Read(r ReadRequest) (ReadResult, error) {
	if _, err := p.CheckEpoch(r.CurrentEpoch); err != nil {
		return ReadResult{}, err
	}
	res := p.offsets()
	if r.LastFetchedEpoch >= 0 {
		diverges := func(e int32, end int64) bool { return e >= 0 && (e < r.LastFetchedEpoch || end < r.Offset) }
		if e, end, _ := p.epochEnd(r.LastFetchedEpoch); diverges(e, end) {
			ctx, cancel := context.WithTimeout(context.Background(), verifyLimit)
			e, end, err := p.EpochEnd(ctx, r.LastFetchedEpoch)
			cancel()
			if err != nil {
				return res, err
			}
			if diverges(e, end) {
				res.Diverging, res.DivergingEpoch, res.DivergingEnd = true, e, end
				return res, nil
			}
		}
	}
	if r.Offset > res.HighWatermark && p.mirror.Mirrored() {
		return res, nil // the consumer has read further at the source (rule M10)
	}
	if r.Offset > res.HighWatermark {
		ctx, cancel := context.WithTimeout(context.Background(), verifyLimit)
		err := p.VerifyLeader(ctx)
		cancel()
		if err != nil {
			return res, err
		}
		res = p.offsets()
		if r.Offset > p.records.NextOffset() {
			return res, ErrOffsetOutOfRange
		}
		if r.Offset > res.HighWatermark {
			return res, nil // the client read from a follower that had applied more
		}
	}
	if r.Offset < res.LogStartOffset {
		return res, ErrOffsetOutOfRange
	}
	limit := res.HighWatermark
	if r.ReadCommitted {
		limit = res.LastStableOffset
	}
	if r.Offset >= limit {
		return res, nil
	}
	return p.readConsistent(r, res, limit)
}

// readConsistent calls readRanges until the ranges and the aborted transactions come from the same compaction state.
func (p *Partition) readConsistent(r ReadRequest, res ReadResult, limit int64) (ReadResult, error) {
	if r.Withhold {
		return p.readWithheld(r, res, limit), nil
	}
	if purged := p.Purged(); r.Offset < purged {
		out := p.readWithheld(r, res, min(limit, purged))
		out.More = out.More || purged < limit
		return out, nil
	}
	for {
		cleaned := p.records.Cleaned().Offset
		out, err := p.readRanges(r, res, limit)
		if err != nil || !r.ReadCommitted || p.records.Cleaned().Offset == cleaned {
			return out, err
		}
		out.Release() // a compaction finished between reading the ranges and the aborted transactions
	}
}

// readWithheld adds a batch without records to res, as compaction would leave it.
func (p *Partition) readWithheld(r ReadRequest, res ReadResult, limit int64) ReadResult {
	if r.MaxBytes < record.HeaderSize && !r.MinOne {
		res.More = true
		return res
	}

	end := min(limit, r.Offset+math.MaxInt32)
	batch := record.BuildEmpty(int32(end - r.Offset))
	batch.SetBaseOffset(r.Offset)
	batch.SetLeaderEpoch(p.EpochAt(end - 1))
	res.Ranges = []segment.Range{{
		File: blockFile{bytes.NewReader(batch)}, Len: len(batch), Release: func() {}, NextOffset: end,
	}}
	res.Bytes, res.More = len(batch), end < limit
	return res
}

// readRanges adds the ranges to res, and with ReadCommitted their aborted transactions.
func (p *Partition) readRanges(r ReadRequest, res ReadResult, limit int64) (ReadResult, error) {
	var err error
	res.Ranges, err = p.records.ReadRecords(r.Offset, limit, r.MaxBytes, r.MinOne)
	if p.tier.evicted(r.Offset, res.Ranges, err) {
		return p.readEvicted(r, res, limit)
	}
	if err != nil {
		if errors.Is(err, segment.ErrNotFound) && r.Offset < p.LogStart() {
			return p.offsets(), ErrOffsetOutOfRange
		}
		return res, fmt.Errorf("%w: read at offset %d: %w", ErrStorage, r.Offset, p.life.checkReadError(err))
	}
	for i := range res.Ranges {
		res.Bytes += res.Ranges[i].Len
	}
	end := r.Offset
	if n := len(res.Ranges); n > 0 {
		end = res.Ranges[n-1].NextOffset
	}
	res.More = end < limit && (res.Bytes > 0 || !r.MinOne) // compaction leaves offsets without batches
	if r.ReadCommitted && len(res.Ranges) > 0 {
		// This comes after reading the ranges, so that a deletion in between is detected.
		if res.Aborted, err = p.AbortedTxns(r.Offset, end); err != nil {
			res.Release()
			if errors.Is(err, ErrOffsetOutOfRange) || r.Offset < p.LogStart() {
				return p.offsets(), ErrOffsetOutOfRange
			}
			return p.offsets(), fmt.Errorf("%w: %w", ErrStorage, err)
		}
	}
	return res, nil
}

// ReadBatch reads the whole batch that contains offset, or the next batch if compaction has removed the offset. It
// works on any replica, and uses buf if buf is large enough.
//
// All records below the offset end must be committed. That offset may exceed the high watermark, because a Ledger sees
// a batch before the high watermark advances. ReadBatch fails with ErrOffsetOutOfRange if offset is below the log
// start, or if there is no batch in [offset, end). It does not wait for the object store: see ErrDownloading.
func (p *Partition) ReadBatch(offset, end int64, buf []byte) (record.Batch, error) {
	return p.ReadBatches(offset, end, 1, buf)
}

// ReadBatches is like ReadBatch, but further whole batches may follow the first one, up to a total of maxBytes.
func (p *Partition) ReadBatches(offset, end int64, maxBytes int, buf []byte) ([]byte, error) {
	switch {
	case p.life.isClosing():
		return nil, ErrClosed
	case offset < p.LogStart() || offset >= end:
		return nil, ErrOffsetOutOfRange
	}
	ranges, err := p.records.ReadOffsets(offset, end, maxBytes, true)
	if p.tier.evicted(offset, ranges, err) {
		return p.tier.readEvictedBatch(offset, end, min(end, p.LocalStart()), buf)
	}
	if err == nil && len(ranges) == 0 {
		return nil, ErrOffsetOutOfRange
	}
	if err == nil {
		buf, err = p.readWithinBudget(ranges[0], buf)
		for i := range ranges {
			ranges[i].Release()
		}
	}
	switch {
	case err == nil:
		return buf, nil
	case errors.Is(err, segment.ErrClosed):
		return nil, ErrClosed
	case errors.Is(err, segment.ErrNotFound) && offset < p.LogStart(): // the log start moved meanwhile
		return nil, ErrOffsetOutOfRange
	}
	return nil, fmt.Errorf("%w: read at offset %d: %w", ErrStorage, offset, p.life.checkReadError(err))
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
func (p *Partition) readWithinBudget(r segment.Range, buf []byte) ([]byte, error) {
	if size := int64(r.Len); r.Len > max(cap(buf), memory.Small) {
		_ = p.o.Memory.Reads.Acquire(context.Background(), size) // it waits only for other reads
		defer p.o.Memory.Reads.Release(size)
		memory.MakeRoom(r.Len)
	}
	return readRange(r, buf)
}

// Changed returns a channel that is closed when the high watermark or the last stable offset moves, when the leadership
// changes, or when the replica closes. Call it before Read, so that no change is missed.
func (p *Partition) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.life.isClosing() || p.life.failed() != nil {
		return alwaysClosed
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.changed
}

var alwaysClosed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// readEvicted is readRanges for an offset that is only in the object store.
func (p *Partition) readEvicted(r ReadRequest, res ReadResult, limit int64) (ReadResult, error) {
	if r.MaxBytes <= 0 && !r.MinOne {
		res.More = true
		return res, nil
	}
	read, err := p.tier.read(tiered.Query{
		Offset: r.Offset, Limit: limit, MaxBytes: r.MaxBytes, MinOne: r.MinOne, Aborted: r.ReadCommitted,
		AheadUntil: p.LocalStart(),
	})
	switch {
	case errors.Is(err, ErrDownloading):
		res.Downloading = true
		return res, nil
	case err != nil:
		return p.offsets(), err
	case len(read.Parts) == 0 && read.Next > r.Offset && read.Next < limit:
		r.Offset = read.Next
		return p.readRanges(r, res, limit)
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
