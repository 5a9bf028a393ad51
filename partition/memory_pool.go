package partition

import (
	"bytes"
	"cmp"
	"log/slog"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const defMemoryPartitionBytes = 1 << 20

// MemoryOptions configure a MemoryPool. A zero limit selects the default.
type MemoryOptions struct {
	FS vfs.FS
	// Dir holds what does not fit into memory. It is created when needed, and nothing in it is synced. The caller
	// removes it before it creates the pool.
	Dir            string
	PartitionBytes int64        // the memory of one partition's log; 1 MiB
	Memory         *memory.Pool // the memory of all logs; bytes that several logs share count once
	Logger         *slog.Logger
}

// MemoryPool is the storage that the in-memory partitions of one broker share. It is safe for concurrent use.
type MemoryPool struct {
	o       MemoryOptions
	spilled atomic.Int64 // bytes in files
	files   atomic.Uint64

	// recent holds the records of recently appended batches, by a hash of their length. A message for many queues
	// arrives as consecutive batches with equal records, which then share one copy.
	recent [16]atomic.Pointer[sharedBytes]
	// loaded caches blocks that were read from files, by a hash of their position.
	loaded [64]atomic.Pointer[loadedBlock]
}

// NewMemoryPool returns an empty pool.
func NewMemoryPool(o MemoryOptions) *MemoryPool {
	o.PartitionBytes = cmp.Or(o.PartitionBytes, defMemoryPartitionBytes)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return &MemoryPool{o: o}
}

// Usage returns how many bytes the logs have in memory and in files.
func (m *MemoryPool) Usage() (memory, files int64) { return m.o.Memory.Used(), m.spilled.Load() }

// tight reports whether the pool should no longer keep settled records.
func (m *MemoryPool) tight() bool { return m.o.Memory.Used() > m.o.Memory.Limit()/4 }

// sharedBytes is the immutable body of one or more entries.
type sharedBytes struct {
	data []byte
	refs atomic.Int32 // the entries in memory that have this body
}

// hold returns a copy of data, which is counted until release is called. If share is set, the copy may be that of an
// earlier call.
func (m *MemoryPool) hold(data []byte, share bool) *sharedBytes {
	slot := &m.recent[len(data)%len(m.recent)]
	s := slot.Load()
	if !share || s == nil || !bytes.Equal(s.data, data) {
		s = &sharedBytes{data: bytes.Clone(data)}
		if share {
			slot.Store(s)
		}
	}
	if s.refs.Add(1) == 1 {
		m.o.Memory.Add(int64(len(data)))
	}
	m.o.Memory.Add(entryBytes)
	return s
}

func (m *MemoryPool) release(s *sharedBytes) {
	if s.refs.Add(-1) == 0 {
		m.o.Memory.Release(int64(len(s.data)))
		m.recent[len(s.data)%len(m.recent)].CompareAndSwap(s, nil)
	}
	m.o.Memory.Release(entryBytes)
}
