package clock

import (
	"slices"
	"testing"
	"time"
)

// Rule Q16. Each round lists the measured clocks as offsets from the true time, beginning with this broker's own.
func TestRuleQ16MedianOfClocks(t *testing.T) {
	const hour, off = time.Hour, 200 * time.Second
	type round = []time.Duration
	for _, c := range []struct {
		what             string
		brokers          int
		rounds           []round
		earliest, latest time.Duration
	}{
		{"alone", 1, []round{{0}, {hour}}, hour, hour},
		{"the own clock is wrong", 3, []round{{hour, 0, 0}}, 0, 0},
		{"the own clock is wrong, and the others fall silent", 3, []round{{hour, 0, 0}, {hour}}, 0, 0},
		{"one is wrong, and another falls silent", 3, []round{{0, -off, 0}, {0, -off}}, 0, 0},
		{"one is wrong, and another is silent from the start", 3, slices.Repeat([]round{{0, -off}}, firstEstimateRounds+1), -off, 0},
		{"the silent one answers", 3, []round{{0, -off}, {0, -off, 0}}, 0, 0},
		{"two jump one after the other", 3, []round{{0, 0, 0}, {0, hour, 0}, {hour, 0}, {hour, 0, 0}}, 0, 0},
		{"no two agree", 3, []round{{0, 0, 0}, {0, hour, 2 * hour}}, 0, 0},
		{"two of five are wrong and cut off together", 5, []round{{0, 0, 0, 0, 0}, {hour, hour}}, 0, 0},
		{"a majority is corrected", 3, []round{{hour, hour, hour}, {hour, 0, 0}}, 0, 0},
	} {
		var clock Clock
		for _, offsets := range c.rounds {
			var clocks []clockRange
			for _, o := range offsets {
				clocks = append(clocks, clockRange{o, o})
			}
			clock.update(clocks, c.brokers, 5*time.Minute)
		}
		if got := *clock.estimate.Load(); got != (clockRange{c.earliest, c.latest}) {
			t.Errorf("%s: from %v to %v, want from %v to %v", c.what, got.earliest, got.latest, c.earliest, c.latest)
		}
	}
}

// Slow answers make measurements inexact. While the clocks are equal, that must not move the time at all.
func TestSlowMeasurementsDoNotMoveTheMedian(t *testing.T) {
	var clock Clock
	clock.update([]clockRange{{}, {-time.Second, time.Millisecond}, {-time.Millisecond, 90 * time.Millisecond}}, 3, time.Minute)
	if got := *clock.estimate.Load(); got != (clockRange{}) {
		t.Errorf("%+v", got)
	}
}

// A broker that has just started finds its peers one by one. If the first one disagrees, no time may be stored before the second has answered.
func TestFirstEstimateWaitsForTheDecidingClock(t *testing.T) {
	var clock Clock
	clock.update([]clockRange{{}, {time.Hour, time.Hour}}, 3, time.Minute)
	if got := clock.estimate.Load(); got != nil {
		t.Errorf("%+v", got)
	}
}
