package server

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/balsa-broker/balsa/internal/timerslack"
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
	// busyGarbage is how many bytes of garbage a high allocation rate may allow.
	busyGarbage = 32 << 20
	// maxPercent is the highest GC percentage.
	maxPercent = 400
)

// gcPercent returns the value for debug.SetGCPercent. An idle broker collects early, so that the runtime returns memory
// to the system.
func gcPercent(quietFor int) int {
	if quietFor >= quietSteps {
		return quietPercent
	}
	return 100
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
		idle.step(!timerslack.Quiet(), allocatedBytes())
		p := max(gcPercent(idle.quietFor), busyPercent(idle.allocated-before, live))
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
