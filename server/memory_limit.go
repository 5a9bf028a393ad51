package server

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol/record"
)

const (
	// leastMemory is the lowest memory limit with which a broker is known to survive overload.
	leastMemory = 256 << 20
	// outsideHeap covers the binary's pages and the memory-mapped files, which the Go runtime does not count.
	outsideHeap = 48 << 20
	// smallHeap is the runtime's soft limit for a broker that has more memory than it needs. Such a broker then stays
	// below 512 MiB of resident memory.
	smallHeap = 384 << 20
	// rereadSteps is the number of gcStep intervals after which the limit of the container is read again.
	rereadSteps = 5
)

// ProcessMemory is the memory that the brokers of one process share. It is not public API.
type ProcessMemory struct {
	brokers int64
	fixed   int64        // the runtime's limit that follows from --memory-limit or GOMEMLIMIT; 0 without them
	heap    atomic.Int64 // the most that the runtime may use
}

// newProcessMemory applies a memory limit, or else GOMEMLIMIT if limit is 0. Neither can exceed the available memory.
func newProcessMemory(limit, available int64, brokers int) *ProcessMemory {
	m := &ProcessMemory{brokers: int64(brokers)}
	if limit > 0 {
		m.fixed = heapWithin(limit)
	} else if os.Getenv("GOMEMLIMIT") != "" {
		m.fixed = debug.SetMemoryLimit(-1)
	}
	m.fit(available)
	return m
}

// heapWithin returns what the runtime may use if the whole process must stay within limit. The runtime's limit is soft,
// so a sixteenth is left for bursts.
func heapWithin(limit int64) int64 { return max(limit-limit/16-outsideHeap, limit/2) }

// fit sets the heap for the memory of the machine or container. By default, a quarter is left to the page cache and the
// sockets.
func (m *ProcessMemory) fit(available int64) {
	m.heap.Store(min(cmp.Or(m.fixed, available/4*3), heapWithin(available)))
}

// brokerHeap returns one broker's part of the heap. The receiver may be nil.
func (m *ProcessMemory) brokerHeap() int64 {
	if m == nil {
		return memory.Unlimited
	}
	return m.heap.Load() / m.brokers
}

// report logs the memory of each broker, with a warning if it is too little.
func (m *ProcessMemory) report(logger *slog.Logger) {
	heap := humanize.Bytes(m.brokerHeap())
	if m.brokerHeap() >= heapWithin(leastMemory) {
		logger.Info("The memory budget follows from the memory limit", "heap", heap)
		return
	}
	logger.Warn("the broker has too little memory, and may be killed under load: raise the container's limit or --memory-limit",
		"heap", heap, "least_limit", humanize.Bytes(leastMemory*m.brokers))
}

// memoryUse is what the runtime counts against its limit, without garbage and free memory.
type memoryUse struct {
	live     int64 // the heap that the last collection has marked
	overhead int64 // stacks, the runtime's own data, and the unused parts of the heap's spans
}

func readMemoryUse() memoryUse {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	use := memoryUse{live: int64(samples[0].Value.Uint64()), overhead: int64(samples[1].Value.Uint64())}
	for _, s := range samples[2:] {
		use.overhead -= int64(s.Value.Uint64())
	}
	return use
}

// limitFor returns the runtime's soft limit. Unless it is fixed, it is the lowest that leaves as much room for garbage
// as the live heap takes. With less room, the runtime collects more and more often, until that takes half of the CPU
// time.
func (m *ProcessMemory) limitFor(use memoryUse) int64 {
	return min(m.heap.Load(), max(m.fixed, smallHeap*m.brokers, use.overhead+2*use.live))
}

// follow adjusts the runtime's limit to the memory in use, and to a resized container, until ctx ends.
func (m *ProcessMemory) follow(ctx context.Context, logger *slog.Logger) {
	for limit, step := m.limitFor(memoryUse{}), 1; retry.Sleep(ctx, gcStep) == nil; step++ {
		before := m.heap.Load()
		if step%rereadSteps == 0 {
			m.fit(availableMemory())
		}
		resized := m.heap.Load() != before
		if resized {
			m.report(logger)
			record.FitEncoders(m.heap.Load())
		}
		// Each change briefly stops the world, so small ones are skipped.
		if next := m.limitFor(readMemoryUse()); resized || next > limit+limit/16 || next < limit-limit/8 {
			debug.SetMemoryLimit(next)
			limit = next
		}
	}
}
