package partition

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/segment"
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
	return p.reader.readConsistent(r, res, limit)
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
