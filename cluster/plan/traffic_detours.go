package plan

import (
	"cmp"
	"slices"
)

// A few large partitions can be placed so that no single change helps, although two would. A detour makes a change that
// does not help, searches from there, and keeps the result only if it is clearly better. Many small partitions need
// no detours, so only the busiest take part.
const maxDetours, maxInDetour = 40, 30

// detour reports whether it has relieved a broker that is near or above the tolerance.
func (t *trafficState) detour(by standard) bool {
	type option struct {
		change
		gain float64
	}
	var options []option
	urgent := standard{0.75, by.noise}
	busiest := t.busy[:min(len(t.busy), maxInDetour)]
	for _, i := range busiest {
		if t.excess(clientRate, float64(t.traffic(i))) > 1 {
			return false // This partition alone exceeds the tolerance.
		}
		t.eachChange(i, urgent, func(c change) {
			if gain, relieves := t.gain(c, urgent); relieves && t.keepsBalance(c) {
				options = append(options, option{c, gain})
			}
		})
	}
	slices.SortStableFunc(options, func(a, b option) int { return cmp.Compare(b.gain, a.gain) })
	before := t.squaredExcess()
	for _, o := range options[:min(len(options), maxDetours)] {
		undo := []func(){t.apply(o.change)}
		pinned := &t.parts[o.change[0].part]
		pinned.Fixed = true // The best change would otherwise be the way back.
		undo = append(undo, t.descend(busiest, by)...)
		pinned.Fixed = false
		if t.squaredExcess() < 0.9*before {
			return true
		}
		for _, step := range slices.Backward(undo) {
			step()
		}
	}
	return false
}

func (t *trafficState) squaredExcess() (sum float64) {
	for _, b := range t.open {
		for kind, rate := range t.rates[b] {
			excess := t.excess(kind, rate)
			sum += excess * excess
		}
	}
	return sum
}
