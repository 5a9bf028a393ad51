package server

import "testing"

// A busy broker collects garbage less often the more goroutines it has. An idle broker always collects early.
func TestGCPercent(t *testing.T) {
	for _, c := range []struct{ goroutines, quietFor, want int }{
		{50, 0, 100}, {2000, 0, 200}, {6000, 0, 400}, {6000, quietSteps - 1, 400}, {6000, quietSteps, 20}, {50, quietSteps, 20},
	} {
		if got := gcPercent(c.goroutines, c.quietFor); got != c.want {
			t.Errorf("%d goroutines, quiet for %d steps: %d, want %d", c.goroutines, c.quietFor, got, c.want)
		}
	}
}
