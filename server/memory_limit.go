package server

import (
	"context"
	"runtime/debug"
	"runtime/metrics"

	"github.com/balsa-broker/balsa/internal/retry"
)

// MemoryLimit is the lowest default of the Go runtime's soft memory limit. A small broker aims to stay below 512 MiB of
// resident memory. The remaining 128 MiB cover the binary's pages and the memory-mapped file of Raft votes, which the
// runtime does not count, and bursts above the limit.
const MemoryLimit = 384 << 20

// MemoryRange bounds the Go runtime's soft memory limit, in bytes. The zero value leaves the runtime's limit unchanged.
type MemoryRange struct{ Min, Max int64 }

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

// limitFor returns the lowest limit in the range that leaves as much room for garbage as the live heap takes. With less
// room, the runtime collects more and more often, until that takes half of the CPU time.
func (r MemoryRange) limitFor(use memoryUse) int64 {
	return max(r.Min, min(r.Max, use.overhead+2*use.live))
}

// follow adjusts the limit to the memory in use until ctx ends. The limit must be r.Min at the start.
func (r MemoryRange) follow(ctx context.Context) {
	for limit := r.Min; retry.Sleep(ctx, gcStep) == nil; {
		// Each change briefly stops the world, so small ones are skipped.
		if next := r.limitFor(readMemoryUse()); next > limit+limit/16 || next < limit-limit/8 {
			debug.SetMemoryLimit(next)
			limit = next
		}
	}
}
