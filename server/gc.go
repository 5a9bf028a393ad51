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
	// garbageSteps is for how many gcStep intervals a busy broker may keep its garbage.
	garbageSteps = 30
	// leastGarbage is how many bytes of garbage any busy broker may keep.
	leastGarbage = 32 << 20
	// A broker may keep more garbage if its collections are long: garbagePerScan times the bytes that a collection
	// scans, but at most 1/garbageShare of its heap.
	garbagePerScan, garbageShare = 6, 16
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

// collection describes the last garbage collection, in bytes.
type collection struct {
	live    uint64 // the heap and the stacks that were in use
	scanned uint64 // the part with pointers, which determines the duration
}

func lastCollection() collection {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/total:bytes"},
	}
	metrics.Read(samples)
	live := samples[0].Value.Uint64() + samples[1].Value.Uint64()
	return collection{live: live, scanned: min(samples[2].Value.Uint64(), live)}
}

// busyPercent returns the percentage for a broker that has allocated so many bytes in the last gcStep, and may use a
// heap of the given size. With the runtime's default, a broker with one busy queue would collect 15 times a second, and
// the collections of one with 1,000 busy partitions would determine its 99th percentile.
func busyPercent(allocated uint64, last collection, heap uint64) int {
	room := max(leastGarbage, min(garbagePerScan*last.scanned, heap/garbageShare))
	garbage := min(garbageSteps*allocated, room)
	return int(min(100*garbage/max(last.live, 1), maxPercent))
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
func (m *ProcessMemory) paceGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(gcStep)
	defer tick.Stop()
	var idle idleWatch
	for now := 100; ; {
		before := idle.allocated
		idle.step(!timerslack.Quiet(), allocatedBytes())
		p := gcPercent(idle.quietFor)
		if idle.quietFor == 0 {
			p = max(p, busyPercent(idle.allocated-before, lastCollection(), uint64(m.heap.Load())))
		}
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
