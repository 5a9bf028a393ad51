package partition

import (
	"errors"
	"io"
	"os"
	"sort"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// This file implements recordLog for a memoryLog.

// maxMemoryRead limits the result of one read, unless its first batch is larger. Blocks from files stay in memory until
// the result is released.
const maxMemoryRead = 1 << 20

// NextOffset returns the offset of the next record.
func (l *memoryLog) NextOffset() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.next
}

// Size returns the bytes of the log, in memory and in files.
func (l *memoryLog) Size() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.size
}

func (l *memoryLog) firstIndex() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.blocks) == 0 {
		return 0
	}
	return l.blocks[0].after + 1
}

// StartOffset returns 0, so that no lookup searches the object store. The partition's log start bounds all reads.
func (l *memoryLog) StartOffset() int64 { return 0 }

// Cleaned returns the zero value, because a queue is never compacted.
func (l *memoryLog) Cleaned() segment.Cleaned { return segment.Cleaned{} }

// EpochAt returns MemoryEpoch for an offset in the log or at its end.
func (l *memoryLog) EpochAt(offset int64) (int32, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if offset < l.start || offset > l.next {
		return -1, false
	}
	return MemoryEpoch, true
}

// EpochEnd returns the end of the log for its only epoch, and its start for an earlier one.
func (l *memoryLog) EpochEnd(epoch int32) (int32, int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	switch {
	case epoch < 0:
		return -1, -1
	case epoch < MemoryEpoch:
		return epoch, l.start
	}
	return MemoryEpoch, l.next
}

// blockAt returns the first block that has a record at or after an offset and a timestamp of at least minTime. It fails
// with segment.ErrNotFound if the offset is outside the log.
func (l *memoryLog) blockAt(offset, minTime int64) (b memoryBlock, ok bool, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if offset < l.start || offset > l.next {
		return b, false, segment.ErrNotFound
	}
	for i := sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].next > offset }); i < len(l.blocks); i++ {
		if l.blocks[i].maxTime >= minTime {
			return l.blocks[i], true, nil
		}
	}
	return b, false, nil
}

// eachBatch calls f for the batches from the one that contains an offset, until f returns false. It may skip batches
// whose timestamps are below minTime.
func (l *memoryLog) eachBatch(offset, minTime int64, f func(*memoryEntry) bool) error {
	for {
		b, ok, err := l.blockAt(offset, minTime)
		if !ok {
			return err
		}
		entries, err := l.pool.entriesOf(&b)
		if err != nil {
			return err
		}
		// The batch that contains the offset is the last entry that begins at or before it.
		i := sort.Search(len(entries), func(i int) bool { return entries[i].batch().BaseOffset() > offset })
		for i = max(i-1, 0); i < len(entries); i++ {
			if e := &entries[i]; e.kind == entryBatch && e.batch().NextOffset() > offset && !f(e) {
				return nil
			}
		}
		offset = b.next
	}
}

// ReadRecords is ReadOffsets, because the log has no empty batches.
func (l *memoryLog) ReadRecords(offset, limit int64, maxBytes int, minOne bool) ([]segment.Range, error) {
	return l.ReadOffsets(offset, limit, maxBytes, minOne)
}

// ReadOffsets returns at most one range, whose File shares the memory of the batches.
func (l *memoryLog) ReadOffsets(offset, limit int64, maxBytes int, minOne bool) ([]segment.Range, error) {
	f, size := &batchFile{}, 0
	maxBytes = min(maxBytes, maxMemoryRead)
	err := l.eachBatch(offset, -1, func(e *memoryEntry) bool {
		b := e.batch()
		if b.NextOffset() > limit || (size+b.Size() > maxBytes && (size > 0 || !minOne)) {
			return false
		}
		size += b.Size()
		f.batches = append(f.batches, placedBatch{e, int64(size)})
		return size < maxBytes
	})
	if size == 0 {
		return nil, err
	}
	first, last := f.batches[0], f.batches[len(f.batches)-1]
	return []segment.Range{{
		File: f, Len: size, Release: func() {}, First: first.index, Last: last.index, NextIndex: last.index + 1,
		NextOffset: last.batch().NextOffset(),
	}}, nil
}

// OffsetForTime returns the base offset of the first batch with a timestamp of at least ts.
func (l *memoryLog) OffsetForTime(ts int64) (offset int64, ok bool, err error) {
	err = l.eachBatchFrom(0, ts, func(e *memoryEntry) bool {
		offset, ok = e.batch().BaseOffset(), e.batch().MaxTimestamp() >= ts
		return !ok
	})
	return offset, ok, err
}

// MaxTimestamp returns the largest timestamp of the batches that end after an offset, and the base offset of the first
// such batch. After a read error, the result covers only the batches before the error.
func (l *memoryLog) MaxTimestamp(from int64) (ts, offset int64) {
	// The maximum of a block that lies wholly after the offset is a lower bound, so most blocks need not be read.
	least := int64(-1)
	l.mu.RLock()
	for i := 1; i < len(l.blocks); i++ {
		if l.blocks[i-1].next >= from {
			least = max(least, l.blocks[i].maxTime)
		}
	}
	l.mu.RUnlock()
	ts, offset = -1, -1
	_ = l.eachBatchFrom(from, least, func(e *memoryEntry) bool {
		if b := e.batch(); b.MaxTimestamp() > ts {
			ts, offset = b.MaxTimestamp(), b.BaseOffset()
		}
		return true
	})
	return ts, offset
}

// eachBatchFrom is eachBatch from an offset or the start of the log, whichever is higher. If the start passes the
// position of the walk, the walk begins again there.
func (l *memoryLog) eachBatchFrom(offset, minTime int64, f func(*memoryEntry) bool) (err error) {
	for tried := int64(-1); ; {
		l.mu.RLock()
		start := l.start
		l.mu.RUnlock()
		if start == tried {
			return err
		}
		tried = start
		if err = l.eachBatch(max(offset, start), minTime, f); !errors.Is(err, segment.ErrNotFound) {
			return err
		}
	}
}

// eachEntry calls f for the batches and commands from an index on, until f returns false. It fails with
// segment.ErrNotFound if some of them were deleted.
func (l *memoryLog) eachEntry(index uint64, f func(*memoryEntry) bool) error {
	for {
		l.mu.RLock()
		i := sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].after >= index })
		var some []memoryBlock // the block that contains the index, and the next one in case a command was skipped
		if i > 0 {
			some = append(some, l.blocks[i-1:min(i+1, len(l.blocks))]...)
		}
		l.mu.RUnlock()
		if i == 0 {
			return segment.ErrNotFound
		}
		before := index
		for k := range some {
			entries, err := l.pool.entriesOf(&some[k])
			if err != nil {
				return err
			}
			for j := range entries {
				if e := &entries[j]; e.kind != entryCheckpoint && e.index >= index {
					if !f(e) {
						return nil
					}
					index = e.index + 1
				}
			}
			index = max(index, some[k].after+1)
		}
		if index == before {
			return nil
		}
	}
}

// Scan calls f with each entry from an index on, until f returns false. f must not change the entry's slices.
func (l *memoryLog) Scan(first uint64, f func(segment.Entry) bool) error {
	return l.eachEntry(first, func(stored *memoryEntry) bool {
		b := stored.batch()
		e := segment.Entry{Index: stored.index, Term: MemoryEpoch, BaseOffset: b.BaseOffset()}
		if stored.kind == entryBatch {
			e.Type, e.Header, e.Size, e.NextOffset = segment.Batch, b, b.Size(), b.NextOffset()
		} else {
			e.Type, e.Payload, e.NextOffset = segment.Command, stored.body.data, e.BaseOffset
		}
		return f(e)
	})
}

// ReadFrames appends the batch at the index first to buf. It reads only that one entry.
func (l *memoryLog) ReadFrames(buf []byte, first, _ uint64, _ int) (out []byte, n int, err error) {
	err = l.eachEntry(first, func(e *memoryEntry) bool {
		if e.index == first && e.kind == entryBatch {
			out, n = append(append(buf, e.header[:]...), e.body.data...), 1
		}
		return false
	})
	if err == nil && n == 0 {
		err = segment.ErrNotFound
	}
	return out, n, err
}

// checkpoints implements Partition.Checkpoints.
func (l *memoryLog) checkpoints() (indexes []uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i := range l.blocks {
		if b := &l.blocks[i]; (b.checkpoint || b.after == 0) && b.after >= l.skipped {
			indexes = append(indexes, b.after)
		}
	}
	return indexes
}

// ledgerAt implements Partition.LedgerAt for an index above 0.
func (l *memoryLog) ledgerAt(index uint64) ([]byte, error) {
	var b memoryBlock
	l.mu.RLock()
	if i := sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].after >= index }); i < len(l.blocks) {
		b = l.blocks[i]
	}
	l.mu.RUnlock()
	if !b.checkpoint || b.after != index {
		return nil, segment.ErrNotFound
	}
	entries, err := l.pool.entriesOf(&b)
	if err != nil {
		return nil, err
	}
	return entries[0].body.data, nil
}

// batchFile presents batches in memory as a read-only vfs.File.
type batchFile struct{ batches []placedBatch }

// placedBatch is a batch and the position of its end in a batchFile.
type placedBatch struct {
	*memoryEntry
	end int64
}

func (f *batchFile) ReadAt(p []byte, pos int64) (n int, err error) {
	i := sort.Search(len(f.batches), func(i int) bool { return f.batches[i].end > pos })
	for ; n < len(p) && i < len(f.batches); i++ {
		b := f.batches[i]
		skip := int(pos + int64(n) - b.end + int64(b.batch().Size()))
		n += copy(p[n:], b.header[min(skip, record.HeaderSize):])
		n += copy(p[n:], b.body.data[max(skip-record.HeaderSize, 0):])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *batchFile) Size() (int64, error)               { return f.batches[len(f.batches)-1].end, nil }
func (f *batchFile) Name() string                       { return "the memory of a temporary queue" }
func (f *batchFile) OS() *os.File                       { return nil }
func (f *batchFile) Close() error                       { return nil }
func (f *batchFile) Sync() error                        { return nil }
func (f *batchFile) WriteAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }
func (f *batchFile) Truncate(int64) error               { return errors.ErrUnsupported }
func (f *batchFile) Allocate(int64, int64) error        { return errors.ErrUnsupported }
