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
	// quietSteps is the number of gcStep intervals without records after which a broker counts as idle.
	quietSteps = 30
	// quietPercent is the GC percentage of an idle broker.
	quietPercent = 20
	// maxGarbage is how many bytes of garbage a percentage above 100 may allow.
	maxGarbage = 320 << 20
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
	return min(max(100, goroutines/10), 400)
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

// paceGC adjusts the GC percentage until ctx ends. It does nothing if GOGC is set.
func paceGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(gcStep)
	defer tick.Stop()
	for now, quietFor := 100, 0; ; {
		if quietFor++; !wake.Quiet() {
			quietFor = 0
		}
		p := limitGarbage(gcPercent(runtime.NumGoroutine(), quietFor), liveBytes())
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
