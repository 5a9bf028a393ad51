package server

import "testing"

func TestIdleBrokerCollectsEarly(t *testing.T) {
	for quietFor, want := range map[int]int{0: 100, quietSteps - 1: 100, quietSteps: 20} {
		if got := gcPercent(quietFor); got != want {
			t.Errorf("quiet for %d steps: %d, want %d", quietFor, got, want)
		}
	}
}

func TestBrokerThatAllocatesMuchIsNotIdle(t *testing.T) {
	var w idleWatch
	var allocated uint64
	for i, c := range []struct {
		records bool
		bytes   uint64
		want    int
	}{{false, 1 << 20, 1}, {false, quietAllocation, 2}, {false, quietAllocation + 1, 0}, {false, 0, 1}, {true, 0, 0}} {
		allocated += c.bytes
		if w.step(c.records, allocated); w.quietFor != c.want {
			t.Errorf("step %d: quiet for %d steps, want %d", i, w.quietFor, c.want)
		}
	}
}

func TestBusyPercent(t *testing.T) {
	for name, c := range map[string]struct {
		allocated, live, scanned, heap uint64 // in MiB
		want                           int
	}{
		"no allocation":                   {0, 6, 4, 18000, 0},
		"a small heap":                    {100, 6, 4, 18000, maxPercent},
		"mostly buffers":                  {1000, 320, 4, 18000, 10},
		"many partitions":                 {15, 100, 50, 18000, 300},
		"many partitions with light load": {2, 100, 50, 18000, 60},
		"many partitions in a container":  {15, 100, 50, 768, 48},
		"the least memory":                {15, 16, 10, 192, 200},
	} {
		got := busyPercent(c.allocated<<20, collection{live: c.live << 20, scanned: c.scanned << 20}, c.heap<<20)
		if got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
