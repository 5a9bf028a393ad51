package server

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/balsa-broker/balsa/internal/wake"
)

const (
	// gcStep is how often the GC target is adjusted.
	gcStep = time.Second
	// quietSteps is the number of quiet gcStep intervals after which a broker counts as idle.
	quietSteps = 30
	// quietAllocation is how many bytes a broker may allocate in a quiet interval.
	quietAllocation = 8 << 20
	// quietPercent is the GC percentage of an idle broker.
	quietPercent = 20
	// maxGarbage is how many bytes of garbage a percentage above 100 may allow.
	maxGarbage = 320 << 20
	// busyGarbage is how many bytes of garbage a high allocation rate may allow.
	busyGarbage = 32 << 20
	// maxPercent is the highest GC percentage.
	maxPercent = 400
)

// gcPercent returns the value for debug.SetGCPercent.
//
// A broker with a thousand partitions has a small heap but about 6,000 goroutines, and every collection scans their
// stacks. With Go's default percentage of 100, collections delayed 1 % of appends by 100 ms. A busy broker therefore
// raises the percentage with its number of goroutines, up to 400 at 4,000 goroutines. An idle broker collects early, so
// that the runtime returns memory to the system.
func gcPercent(goroutines, quietFor int) int {
	if quietFor >= quietSteps {
		return quietPercent
	}
	return min(max(100, goroutines/10), maxPercent)
}

// busyPercent returns the percentage at which a small heap is collected twice per gcStep, given the bytes allocated in
// the last one. A broker with one busy queue has a live heap of 6 MiB, and would otherwise collect 15 times a second. The
// result is 0 for a quiet interval.
func busyPercent(allocated, liveBytes uint64) int {
	if allocated <= quietAllocation {
		return 0
	}
	return int(min(100*min(allocated/2, busyGarbage)/max(liveBytes, 1), maxPercent))
}

// limitGarbage lowers a percentage above 100 for a large live heap. Each client connection has a goroutine, and a broker
// with thousands of clients would otherwise need five times the memory that they use.
func limitGarbage(percent int, liveBytes uint64) int {
	return int(min(uint64(percent), max(100, 100*maxGarbage/max(liveBytes, 1))))
}

// liveBytes returns the size of the heap and the stacks that the last collection has scanned.
func liveBytes() uint64 {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() + samples[1].Value.Uint64()
}

// idleWatch counts the consecutive quiet intervals of a broker.
type idleWatch struct {
	quietFor  int
	allocated uint64 // since the start of the process
}

// step ends an interval. An interval without records is not quiet if the broker has allocated much, as it does when
// clients declare or list thousands of queues.
func (w *idleWatch) step(records bool, allocated uint64) {
	if w.quietFor++; records || allocated-w.allocated > quietAllocation {
		w.quietFor = 0
	}
	w.allocated = allocated
}

func allocatedBytes() uint64 {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

// paceGC adjusts the GC percentage until ctx ends. It does nothing if GOGC is set.
func paceGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(gcStep)
	defer tick.Stop()
	var idle idleWatch
	for now := 100; ; {
		before, live := idle.allocated, liveBytes()
		idle.step(!wake.Quiet(), allocatedBytes())
		p := limitGarbage(gcPercent(runtime.NumGoroutine(), idle.quietFor), live)
		p = max(p, busyPercent(idle.allocated-before, live))
		if p > now*5/4 || p < now*4/5 { // each change briefly stops the world
			debug.SetGCPercent(p)
			now = p
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
