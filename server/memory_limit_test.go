package server

import (
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSoftLimitFitsTheContainerAndLeavesRoomForGarbage(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	for _, c := range []struct {
		name                                   string
		limit, available, live, overhead, want int64 // MiB
	}{
		{"a small broker", 0, 4000, 100, 50, 384},
		{"many replicas", 0, 4000, 400, 100, 900},
		{"a container that is too small for them", 0, 1024, 400, 100, 768},
		{"a small container", 0, 256, 10, 10, 192},
		{"a fixed limit", 512, 4000, 400, 100, 432},
		{"a fixed limit above the container's", 2048, 256, 10, 10, 192},
	} {
		m := newProcessMemory(c.limit<<20, c.available<<20, 1)
		if got := m.limitFor(memoryUse{live: c.live << 20, overhead: c.overhead << 20}) >> 20; got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestTooLittleMemoryIsReported(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	for _, c := range []struct {
		limit, available int64 // MiB
		brokers          int
		warns            bool
	}{{0, 256, 1, false}, {256, 4000, 1, false}, {0, 200, 1, true}, {128, 4000, 1, true}, {512, 4000, 3, true}} {
		var log strings.Builder
		newProcessMemory(c.limit<<20, c.available<<20, c.brokers).report(slog.New(slog.NewTextHandler(&log, nil)))
		if strings.Contains(log.String(), "too little memory") != c.warns {
			t.Errorf("%+v: %s", c, &log)
		}
	}
}

func TestMemoryHighOfAnAncestorApplies(t *testing.T) {
	root := fstest.MapFS{
		"proc/self/cgroup":                         {Data: []byte("1:cpu:/other\n0::/pods/pod/balsa\n")},
		"sys/fs/cgroup/other/memory.high":          {Data: []byte("1\n")},
		"sys/fs/cgroup/pods/memory.high":           {Data: []byte("9000\n")},
		"sys/fs/cgroup/pods/pod/memory.high":       {Data: []byte("5000\n")},
		"sys/fs/cgroup/pods/pod/balsa/memory.high": {Data: []byte("max\n")},
	}
	if got := throttlingLimit(root); got != 5000 {
		t.Errorf("got %d", got)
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
