package memory

import (
	"runtime"
	"runtime/metrics"
)

// Large is the size above which buffers are not reused, and are allocated only after MakeRoom.
const Large = 4 << 20

// MakeRoom collects the garbage if an allocation of this size would exceed the runtime's soft limit. The runtime
// allocates first and collects afterwards, which is too late for a few large buffers in a small container.
func MakeRoom(size int) {
	if size <= Large {
		return
	}
	samples := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	used := samples[1].Value.Uint64() - samples[2].Value.Uint64() - samples[3].Value.Uint64()
	if used+uint64(size) > samples[0].Value.Uint64() {
		runtime.GC()
	}
}
