package server

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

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
	// memoryStep is how often the memory is measured.
	memoryStep = gcStep / 4
	// rereadSteps is the number of memoryStep intervals after which the limit of the container is read again.
	rereadSteps = 20
)

// ProcessMemory is the memory that the brokers of one process share. It is not public API.
type ProcessMemory struct {
	brokers int64
	fixed   int64        // the runtime's limit that follows from --memory-limit or GOMEMLIMIT; 0 without them
	heap    atomic.Int64 // the most that the runtime may use
	spare   atomic.Int64 // what the machine or container has beyond the heap and the reserve of heapWithin
	outside atomic.Int64 // the part of the heap that others in the container have taken
	// strained is set by a broker that waits for the next collection, and cleared by collectWhileStrained.
	strained atomic.Bool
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
	m.spare.Store(heapWithin(available) - m.heap.Load())
}

// noteOthers records what the container is charged for beyond the runtime's memory: sockets, other processes, and files
// in memory.
func (m *ProcessMemory) noteOthers(bytes int64) { m.outside.Store(max(bytes-m.spare.Load(), 0)) }

// measure returns one broker's part of the process's memory.
func (m *ProcessMemory) measure() memory.Measurement {
	use := readMemoryUse()
	return memory.Measurement{
		Cycle: use.cycle, Live: (use.live + use.overhead) / m.brokers, Outside: m.outside.Load() / m.brokers,
	}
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

	mapped int64  // all memory that the runtime has not returned to the system
	cycle  uint64 // the number of completed collections
}

func readMemoryUse() memoryUse {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	mapped := value(1) - value(4)
	return memoryUse{live: value(0), overhead: mapped - value(2) - value(3), mapped: mapped, cycle: uint64(value(5))}
}

// limitFor returns the runtime's soft limit. Unless it is fixed, it is the lowest that leaves as much room for garbage
// as the live heap takes. With less room, the runtime collects more and more often, until that takes half of the CPU
// time.
func (m *ProcessMemory) limitFor(use memoryUse) int64 {
	heap := m.heap.Load()
	return min(max(heap-m.outside.Load(), heap/4), max(m.fixed, smallHeap*m.brokers, use.overhead+2*use.live))
}

// follow adjusts the runtime's limit to the memory in use, and to a resized container, until ctx ends.
func (m *ProcessMemory) follow(ctx context.Context, logger *slog.Logger) {
	confined := isConfined(availableMemory())
	for limit, step := m.limitFor(memoryUse{}), 1; retry.Sleep(ctx, memoryStep) == nil; step++ {
		before := m.heap.Load()
		if step%rereadSteps == 0 {
			available := availableMemory()
			confined = isConfined(available)
			m.fit(available)
		}
		resized := m.heap.Load() != before
		if resized {
			m.report(logger)
			record.FitEncoders(m.heap.Load())
		}

		// The runtime may grow or shrink while the control group is read, which must not count as others' memory.
		use, others := readMemoryUse(), int64(0)
		if confined {
			others = chargedMemory(os.DirFS("/")) - max(use.mapped, readMemoryUse().mapped)
		}
		m.noteOthers(others)

		// Each change briefly stops the world, so small ones are skipped.
		if next := m.limitFor(use); resized || next > limit+limit/16 || next < limit-limit/32 {
			debug.SetMemoryLimit(next)
			limit = next
		}
	}
}

// collectWhileStrained collects the garbage while a broker is held back by its memory, until ctx ends. Such a broker
// allocates little, and would otherwise not learn for minutes that the memory is free again.
func (m *ProcessMemory) collectWhileStrained(ctx context.Context) {
	for pause, cycle := gcStep, uint64(0); retry.Sleep(ctx, pause) == nil; cycle = readMemoryUse().cycle {
		pause = gcStep
		if m.strained.Swap(false) && readMemoryUse().cycle == cycle {
			began := time.Now()
			runtime.GC()
			pause += 20 * time.Since(began) // a large heap takes seconds
		}
	}
}
