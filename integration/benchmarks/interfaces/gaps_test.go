package interfaces

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestRankingsCompareOnlyComparableTimings(t *testing.T) {
	const ms = time.Millisecond
	timings := []Timing{
		{Feature: "read", Way: "fast", Items: 10, Took: 1 * ms},
		{Feature: "read", Way: "slow", Items: 10, Took: 40 * ms}, // Nobody notices the difference.
		{Feature: "read", Way: "fast", Items: 100, Large: true, Took: 100 * ms},
		{Feature: "read", Way: "slow", Items: 100, Large: true, Took: 1000 * ms},
		{Feature: "read", Way: "fast", Items: 100, Large: true, Closed: true, Took: 300 * ms},
		{Feature: "read", Way: "slow", Items: 100, Large: true, Closed: true, Took: 1200 * ms},
		{Feature: "read", Way: "each", Items: 100, Large: true, Pace: RequestEach, Took: 300 * ms},
		{Feature: "read", Way: "tool", Items: 100, Large: true, Foreign: true, Took: 9000 * ms},
		{Feature: "write", Way: "fast", Items: 100, Large: true, Took: 5000 * ms},
	}
	for _, ranking := range []struct {
		name string
		rank func([]Timing) []Gap
		want []string
	}{
		{"BetweenWays", BetweenWays, []string{"slow 10"}},
		{"OfClosing", OfClosing, []string{"fast 3"}},
		{"OfGrowth", OfGrowth, []string{"slow 2"}},
	} {
		var got []string
		for _, g := range ranking.rank(timings) {
			got = append(got, fmt.Sprint(g.Slow.Way, " ", g.Factor))
		}
		if !slices.Equal(got, ranking.want) {
			t.Errorf("%s has found the gaps %q, want %q", ranking.name, got, ranking.want)
		}
	}
}
