package server

import (
	"runtime"
	"testing"
)

func TestMemoryLimitLeavesRoomForGarbage(t *testing.T) {
	for _, c := range []struct {
		name                           string
		min, max, live, overhead, want int64
	}{
		{"a small broker", 384, 3000, 100, 50, 384},
		{"many replicas", 384, 3000, 400, 100, 900},
		{"a container that is too small for them", 384, 768, 400, 100, 768},
		{"a container below the lowest limit", 384, 192, 400, 100, 384},
		{"a fixed limit", 512, 512, 400, 100, 512},
	} {
		if got := (MemoryRange{c.min, c.max}).limitFor(memoryUse{c.live, c.overhead}); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestMemoryUseCountsTheLiveHeap(t *testing.T) {
	const size = 32 << 20
	held := make([]byte, size)
	runtime.GC()
	if use := readMemoryUse(); use.live < size || use.overhead <= 0 {
		t.Errorf("with %d bytes in use: %+v", size, use)
	}
	runtime.KeepAlive(held)
}
