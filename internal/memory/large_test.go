package memory

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestMakeRoomCollectsOnlyNearTheLimit(t *testing.T) {
	const limit = 1 << 30
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	for size, want := range map[int]uint32{Large: 0, 2 * Large: 0, limit: 1} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		MakeRoom(size)
		runtime.ReadMemStats(&after)
		if got := after.NumForcedGC - before.NumForcedGC; got != want {
			t.Errorf("%d collections for %d bytes", got, size)
		}
	}
}
