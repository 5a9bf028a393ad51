package partition

import (
	"sync"

	"github.com/balsa-broker/balsa/protocol/record"
)

const (
	// blockBytes limits a block, unless it has a single entry.
	blockBytes = 64 << 10
	// spanBytes is the minimum distance between the checkpoints of a log that has unsettled records.
	spanBytes = 128 << 10
	// entryBytes is the memory of an entry without its body.
	entryBytes = 112
	// guaranteedBytes is what a log may keep in memory even if the pool is full, so that idle queues need no files.
	guaranteedBytes = 1 << 10
)

type entryKind byte

const (
	entryBatch entryKind = iota + 1
	entryCommand
	entryCheckpoint // the ledger's snapshot after the entry with the same index
)

// memoryEntry is an entry of a memoryLog. It is immutable once it is stored.
type memoryEntry struct {
	index  uint64
	body   *sharedBytes // the records of a batch, a command, or a snapshot
	header [record.HeaderSize]byte
	kind   entryKind
}

// batch returns the header of a batch. The header of another kind of entry has only a base offset, which is that of the
// next record.
func (e *memoryEntry) batch() record.Batch { return e.header[:] }

// memoryBlock is a series of entries, which is either in memory or in a file. The log keeps only these few fields for a
// block in a file, so a long backlog needs little memory.
type memoryBlock struct {
	after      uint64 // the index of the entry before the block
	next       int64  // the offset after its last record
	maxTime    int64  // the largest timestamp of its batches, or -1
	size       int64  // its bodies, plus entryBytes for each entry
	checkpoint bool   // it begins with a checkpoint

	entries []memoryEntry // nil if the block is in a file
	at      filePlace
}

// memoryLog is the log of an in-memory partition. Its newest blocks are in memory, and older ones are in files if the
// limits of the pool require that. It has one writer at a time, which holds applier.applyMu, and any number of
// readers.
type memoryLog struct {
	pool *MemoryPool

	// mu guards the fields in this block, and is never held during I/O. The writer may read them without it.
	mu      sync.RWMutex
	blocks  []memoryBlock
	start   int64  // the offset of the first record
	next    int64  // the offset of the next record
	size    int64  // of all blocks
	skipped uint64 // the index of the last command that could not be stored, or 0

	// Only the writer uses the fields below.
	inFiles  int   // how many of the first blocks are in files
	inMemory int64 // the size of the other blocks
	grown    int64 // bytes since the last checkpoint
	snapshot int64 // the size of the last checkpoint
}

func newMemoryLog(pool *MemoryPool) *memoryLog { return &memoryLog{pool: pool} }

// fits reports whether a body of the given size may be added to the memory without exceeding a limit for this log.
func (l *memoryLog) fits(size int, limit int64) bool {
	cost := int64(size) + entryBytes
	return l.inMemory+cost <= limit &&
		(l.inMemory+cost <= guaranteedBytes || l.pool.o.Memory.Used()+cost <= l.pool.o.Memory.Limit())
}

// crowded reports whether settled records should be deleted before a body of the given size is added.
func (l *memoryLog) crowded(size int) bool {
	return l.inFiles > 0 || l.pool.tight() || !l.fits(size, l.pool.o.PartitionBytes)
}

// needsCheckpoint reports whether the log has grown enough for a checkpoint. If all records are settled, a checkpoint
// lets the whole log be deleted, so it is taken sooner when space is needed.
func (l *memoryLog) needsCheckpoint(allSettled bool) bool {
	least := min(spanBytes, l.pool.o.PartitionBytes/8)
	if allSettled && l.crowded(0) {
		least = guaranteedBytes
	}
	return l.grown >= max(least, checkpointGrowth*l.snapshot)
}

// append stores an entry with a copy of body. If the entry does not fit into memory, the oldest blocks are moved to a
// file, and if that is not enough, the entry is written there too. After an error, the entry is not stored.
func (l *memoryLog) append(e memoryEntry, body []byte) error {
	if limit := l.pool.o.PartitionBytes; !l.fits(len(body), limit) {
		// Free a quarter more than necessary, so that several appends share one write.
		for l.inFiles < len(l.blocks) && !l.fits(len(body), limit-limit/4) {
			if err := l.spillOldest(); err != nil {
				return err
			}
		}
		// If a block is still in memory, the entry fitted. Asking again could give another answer, because other logs
		// use the pool concurrently.
		if l.inFiles == len(l.blocks) && !l.fits(len(body), limit) {
			return l.appendToFile(e, body)
		}
	}
	l.keep(e, body)
	return nil
}

// keep stores an entry in memory, regardless of the limits.
func (l *memoryLog) keep(e memoryEntry, body []byte) {
	e.body = l.pool.hold(body, e.kind == entryBatch)
	b := l.blockFor(&e)
	l.inMemory += b.size
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count(&b)
	if l.inFiles == len(l.blocks) || !l.blocks[len(l.blocks)-1].absorb(&b) {
		l.blocks = append(l.blocks, b)
	}
	last := &l.blocks[len(l.blocks)-1]
	last.entries = append(last.entries, e)
}

// skip records that a command was applied but not stored. The ledger cannot be replayed across it.
func (l *memoryLog) skip(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.skipped = index
}

// blockFor completes a new entry's header, and describes a block that has only that entry.
func (l *memoryLog) blockFor(e *memoryEntry) memoryBlock {
	b := memoryBlock{after: e.index - 1, next: l.next, maxTime: -1, size: int64(len(e.body.data)) + entryBytes}
	e.batch().SetBaseOffset(l.next)
	switch e.kind {
	case entryBatch:
		b.next, b.maxTime = e.batch().NextOffset(), e.batch().MaxTimestamp()
	case entryCheckpoint:
		b.after, b.checkpoint = e.index, true
	case entryCommand:
	}
	return b
}

// count adds a new block to the totals of the log. mu must be held.
func (l *memoryLog) count(b *memoryBlock) {
	l.next = b.next
	l.size += b.size
	l.grown += b.size
	if b.checkpoint {
		l.grown, l.snapshot = 0, b.size
	}
}

// absorb extends the description of b by the block that follows it, unless that block must stay separate.
func (b *memoryBlock) absorb(next *memoryBlock) bool {
	if next.checkpoint || b.size+next.size > blockBytes {
		return false
	}
	b.next, b.maxTime = next.next, max(b.maxTime, next.maxTime)
	b.size += next.size
	return true
}

// memorySpan describes the blocks from the start of a log to its next checkpoint. They are deleted together.
type memorySpan struct {
	blocks  int
	next    int64 // the offset after their last record
	maxTime int64
	size    int64
}

// oldestSpan returns the first span. It returns false if no checkpoint follows the start of the log.
func (l *memoryLog) oldestSpan() (s memorySpan, ok bool) {
	s.maxTime = -1
	for i := range l.blocks {
		b := &l.blocks[i]
		if i > 0 && b.checkpoint {
			return s, true
		}
		s = memorySpan{blocks: i + 1, next: b.next, maxTime: max(s.maxTime, b.maxTime), size: s.size + b.size}
	}
	return s, false
}

// sizeBelow returns the size of the blocks whose records are all below an offset. Only the writer may call it.
func (l *memoryLog) sizeBelow(offset int64) (size int64) {
	for i := 0; i < len(l.blocks) && l.blocks[i].next <= offset; i++ {
		size += l.blocks[i].size
	}
	return size
}

// drop deletes the first n blocks, and the files that then have no block.
func (l *memoryLog) drop(n int) {
	var unused []uint64
	l.mu.Lock()
	for i := range l.blocks[:n] {
		b := &l.blocks[i]
		if i >= l.inFiles {
			l.releaseEntries(b)
		} else {
			l.pool.spilled.Add(-b.at.length)
			if i+1 == l.inFiles || l.blocks[i+1].at.file != b.at.file {
				unused = append(unused, b.at.file)
			}
		}
		l.start = b.next
		l.size -= b.size
	}
	clear(l.blocks[:n])
	l.blocks, l.inFiles = l.blocks[n:], max(l.inFiles-n, 0)
	l.mu.Unlock()
	for _, file := range unused {
		l.pool.removeFile(file)
	}
}

// releaseEntries returns the memory of a block to the pool. Readers may still use its entries.
func (l *memoryLog) releaseEntries(b *memoryBlock) {
	for i := range b.entries {
		l.pool.release(b.entries[i].body)
	}
	l.inMemory -= b.size
}
