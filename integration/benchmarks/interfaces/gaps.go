// Package interfaces times each feature of Balsa through each of its interfaces, and ranks the gaps between the times.
// docs/design/interfaces.md explains the method. Everything that needs a broker has the build tag benchmarks.
package interfaces

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// unnoticed is the shortest time that a comparison uses. Without it, the start of a process would top every ranking.
const unnoticed = 50 * time.Millisecond

// Pace says how a way handles several items. A later pace is slower by nature.
type Pace int

const (
	// Bulk ways are given all items at once.
	Bulk Pace = iota
	// RequestEach ways wait for one request before they send the next.
	RequestEach
	// ProcessEach ways start a process for each item.
	ProcessEach
)

// Timing is the result of one way on one input.
type Timing struct {
	Feature, Way  string
	Pace          Pace
	Foreign       bool // another project's tool: it can be the fastest way, but Balsa does not answer for its slowness
	Closed, Large bool
	Items         int
	Took          time.Duration // for Items, also if the way has handled only a sample of them
}

// Gap is a timing that is worse than a comparable one.
type Gap struct {
	Slow, Fast Timing
	Factor     float64
}

func (g Gap) String() string {
	other := g.Fast.Way
	if g.Slow.Closed != g.Fast.Closed {
		other = "the open cluster"
	} else if g.Slow.Large != g.Fast.Large {
		other = fmt.Sprint(g.Fast.Items, " items")
	}
	return fmt.Sprintf("%6.1f  %s (%d, %s): %s %v; %s %v", g.Factor, g.Slow.Feature, g.Slow.Items,
		security(g.Slow.Closed), g.Slow.Way, round(g.Slow.Took), other, round(g.Fast.Took))
}

func security(closed bool) string {
	if closed {
		return "closed"
	}
	return "open"
}

func round(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// BetweenWays compares each way with the fastest one for the same work whose pace gives it no advantage.
func BetweenWays(timings []Timing) []Gap {
	return rank(timings, 2, func(slow, fast Timing) bool {
		return slow.Closed == fast.Closed && slow.Large == fast.Large && slow.Pace <= fast.Pace
	})
}

// OfClosing compares each way in the closed cluster with the same way in the open one.
func OfClosing(timings []Timing) []Gap {
	return rank(timings, 2, func(slow, fast Timing) bool {
		return slow.Way == fast.Way && slow.Large == fast.Large && slow.Closed && !fast.Closed
	})
}

// OfGrowth compares the time for each item of the large input with that of the small one.
func OfGrowth(timings []Timing) []Gap {
	return rank(timings, 1.5, func(slow, fast Timing) bool {
		return slow.Way == fast.Way && slow.Closed == fast.Closed && slow.Large && !fast.Large
	})
}

// rank returns the worst gap of each way, if its factor exceeds the tolerated one. The worst gap is first.
func rank(timings []Timing, tolerated float64, isComparable func(slow, fast Timing) bool) []Gap {
	perItem := func(t Timing) float64 { return float64(max(t.Took, unnoticed)) / float64(t.Items) }

	var gaps []Gap
	for _, slow := range timings {
		for _, fast := range timings {
			factor := perItem(slow) / perItem(fast)
			if factor > tolerated && !slow.Foreign && slow.Feature == fast.Feature && isComparable(slow, fast) {
				gaps = append(gaps, Gap{slow, fast, factor})
			}
		}
	}
	slices.SortStableFunc(gaps, func(a, b Gap) int { return cmp.Compare(b.Factor, a.Factor) })

	listed := map[[2]string]bool{}
	return slices.DeleteFunc(gaps, func(g Gap) bool {
		key := [2]string{g.Slow.Feature, g.Slow.Way}
		again := listed[key]
		listed[key] = true
		return again
	})
}
