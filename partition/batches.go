package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// With HeadersOnly, an iterator first reads ahead by minReadAhead bytes, and doubles that with each read up to
// maxReadAhead.
const (
	minReadAhead = 32 << 10
	maxReadAhead = 1 << 20
)

// Batch describes the record batch at which a BatchIterator is positioned.
type Batch struct {
	First, Last int64 // offsets, both inclusive
	Size        int   // in bytes
	Control     bool
	Empty       bool // compaction has removed all of its records
	Aborted     bool // it belongs to an aborted transaction; set only with ReadCommitted

	Data record.Batch // the whole batch; with HeadersOnly, nil until Load
	File vfs.File     // the segment file; set only with HeadersOnly, and valid until Release
	Pos  int64        // the position in File
}

// BatchIterator walks forward over the committed record batches of a partition. Set the exported fields and call Seek.
// It reuses one buffer for all batches, and is not safe for concurrent use.
type BatchIterator struct {
	Log *Partition
	// End is the offset at which the iteration stops. Without HeadersOnly, all records below it must be committed.
	End int64
	// ReadCommitted sets Batch.Aborted. End must then be at most the last stable offset.
	ReadCommitted bool
	// HeadersOnly is for callers that send batches straight from the segment files. The iterator then reads like a
	// fetch (see Read): only on the leader, and below the high watermark. It copies only batch headers, and pins the
	// files until Release. Otherwise it works on any replica, reads whole batches, and pins nothing.
	HeadersOnly bool
	// NoWait makes Seek fail with ErrDownloading instead of waiting for the object store.
	NoWait bool

	current Batch
	buf     []byte
	scanned int

	// Only with HeadersOnly.
	pinned    []ReadResult
	ahead     []segment.Range // the batches that were read ahead and are not yet visited
	aheadEnd  int64           // the offset after the last batch that was read ahead
	aborted   []AbortedTxn    // aborted transactions in the read-ahead whose markers are not yet visited
	readAhead int
}

// Seek returns the batch that contains offset, or the next batch if compaction has removed the offset. It returns nil
// if no such batch begins below End, and ErrOffsetOutOfRange if offset is below the log start.
//
// The result is valid until the next call. Offsets must not decrease from call to call. Seeking within the current
// batch reads nothing and never fails.
func (it *BatchIterator) Seek(ctx context.Context, offset int64) (*Batch, error) {
	for it.current.Size == 0 || it.current.Last < offset {
		it.current = Batch{}
		err := ctx.Err()
		if err == nil {
			err = it.read(offset)
		}
		if err != nil && !it.NoWait && errors.Is(err, ErrDownloading) {
			err = it.Log.tier.await(ctx, func() error { return it.read(offset) })
		}
		if err != nil || it.current.Size == 0 {
			return nil, err
		}
		it.scanned += it.current.Size
	}
	if it.current.First >= it.End {
		return nil, nil
	}
	return &it.current, nil
}

// Load returns all bytes of the batch that Seek has returned. They are valid until the next Seek.
func (it *BatchIterator) Load() (data record.Batch, err error) {
	b := &it.current
	if b.Data == nil {
		b.Data, err = it.readAt(b.File, b.Pos, b.Size)
	}
	return b.Data, err
}

// Resume positions the iterator at a batch that an earlier iterator has read. The batch must not belong to an aborted
// transaction. The iterator takes over the batch's memory as its buffer.
func (it *BatchIterator) Resume(data record.Batch) {
	it.current, it.buf = describe(data), data
	it.current.Data = data
}

// Scanned returns the total size of the batches that Seek has visited, including those that it skipped.
func (it *BatchIterator) Scanned() int { return it.scanned }

// Release unpins the segment files. It is needed only with HeadersOnly, and may be called more than once.
func (it *BatchIterator) Release() {
	for i := range it.pinned {
		it.pinned[i].Release()
	}
	it.pinned, it.ahead = nil, nil
}

func describe(header record.Batch) Batch {
	return Batch{
		First: header.BaseOffset(), Last: header.LastOffset(), Size: header.Size(), Control: header.Control(),
		Empty: header.Count() == 0,
	}
}

func (it *BatchIterator) read(offset int64) error {
	if it.HeadersOnly {
		return it.readHeader(offset)
	}
	return it.readBatch(offset)
}

// readBatch moves to the first batch that ends after offset, if there is one.
func (it *BatchIterator) readBatch(offset int64) error {
	data, err := it.Log.ReadBatch(offset, it.End, it.buf)
	if errors.Is(err, ErrOffsetOutOfRange) && offset >= it.Log.LogStart() {
		return nil
	}
	aborted := false
	if err == nil && it.ReadCommitted {
		aborted, err = it.Log.Aborted(data)
	}
	if err == nil {
		it.Resume(data)
		it.current.Aborted = aborted
	}
	return err
}

// readHeader moves to the next batch of the read-ahead, if there is one. It refills the read-ahead if offset lies
// beyond it.
func (it *BatchIterator) readHeader(offset int64) error {
	if len(it.ahead) == 0 || offset >= it.aheadEnd {
		if err := it.refill(offset); err != nil || len(it.ahead) == 0 {
			return err
		}
	}
	at := &it.ahead[0]
	h, err := it.readAt(at.File, at.Pos, record.HeaderSize)
	if err != nil {
		return err
	}
	if h.Size() < record.HeaderSize || h.Size() > at.Len {
		return fmt.Errorf("%w: no batch at position %d of %s", ErrCorrupt, at.Pos, at.File.Name())
	}
	it.current = describe(h)
	it.current.File, it.current.Pos = at.File, at.Pos
	if h.Transactional() {
		// The aborted transactions of a producer are listed in the order of their markers.
		i := indexAborted(it.aborted, h)
		it.current.Aborted = i >= 0 && !h.Control()
		if i >= 0 && h.Control() {
			it.aborted = slices.Delete(it.aborted, i, i+1)
		}
	}
	at.Pos += int64(h.Size())
	at.Len -= h.Size()
	if at.Len == 0 {
		it.ahead = it.ahead[1:]
	}
	return nil
}

func (it *BatchIterator) refill(offset int64) error {
	it.readAhead = min(max(2*it.readAhead, minReadAhead), maxReadAhead)
	read, err := it.Log.Read(ReadRequest{
		Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: it.readAhead, MinOne: true,
		ReadCommitted: it.ReadCommitted,
	})
	if read.Downloading {
		it.ahead = nil
		return ErrDownloading
	}
	it.pinned = append(it.pinned, read)
	it.ahead, it.aborted = slices.Clone(read.Ranges), read.Aborted
	if n := len(it.ahead); n > 0 {
		it.aheadEnd = it.ahead[n-1].NextOffset
	} else if err == nil && offset < it.Log.LogStart() {
		// Segments were deleted during the read. Later segments may still have batches.
		return ErrOffsetOutOfRange
	}
	return err
}

func (it *BatchIterator) readAt(f vfs.File, pos int64, n int) (record.Batch, error) {
	it.buf = slices.Grow(it.buf[:0], n)[:n]
	if got, err := f.ReadAt(it.buf, pos); got < n {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return it.buf, nil
}

// Aborted reports whether a batch below the last stable offset holds records of an aborted transaction. Like
// ReadBatch, it may fail with ErrDownloading.
func (p *Partition) Aborted(b record.Batch) (bool, error) {
	if !b.Transactional() || b.Control() {
		return false, nil
	}
	from := max(b.BaseOffset(), p.LogStart())
	list, err := p.AbortedTxns(from, b.NextOffset())
	if err != nil && p.tier.evicted(from, nil, err) {
		list, err = p.tier.aborted(from)
	}
	return indexAborted(list, b) >= 0, err
}

// indexAborted returns the index of the first transaction of b's producer that begins at or before b, or -1.
func indexAborted(list []AbortedTxn, b record.Batch) int {
	return slices.IndexFunc(list, func(t AbortedTxn) bool {
		return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.BaseOffset()
	})
}
