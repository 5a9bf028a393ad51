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
	for _, c := range []struct{ allocatedMiB, liveMiB, want int }{
		{8, 2, 0}, {24, 6, 200}, {100, 6, maxPercent}, {1000, 16, 200}, {1000, 320, 10},
	} {
		if got := busyPercent(uint64(c.allocatedMiB)<<20, uint64(c.liveMiB)<<20); got != c.want {
			t.Errorf("%d MiB allocated with a live heap of %d MiB: %d, want %d", c.allocatedMiB, c.liveMiB, got, c.want)
		}
	}
}
