package sweep

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// repetitions is the number of times that both sides of a suspicious step are measured again.
const repetitions = 2

// Search sweeps the lines of one load. It remembers its measurements, because lines cross each other. Its methods must
// not be called concurrently.
type Search struct {
	load Load
	// Both maps have Point.String as their key.
	results map[string][]float64
	failed  map[string]bool
}

// New returns a search that has not measured anything yet.
func New(load Load) *Search {
	return &Search{load: load, results: map[string][]float64{}, failed: map[string]bool{}}
}

// walk is the state of the sweep of one line.
type walk struct {
	*Search
	Outcome
	origin Point
}

// Sweep measures a line. If ctx ends, it returns the findings that were confirmed until then.
func (s *Search) Sweep(ctx context.Context, line Line) Outcome {
	w := &walk{Search: s, origin: Base(s.load.Conditions)}
	w.Outcome = Outcome{Load: s.load, Line: line, curve: map[float64]float64{}}
	if line.Beside.Name != "" {
		w.origin[line.Beside.Name] = line.At
	}

	// Measure the ladder. A rung that fails is a finding of its own, and takes no part in the comparisons.
	var rungs []float64
	for _, value := range line.Along.Ladder {
		if w.ensure(ctx, value) {
			rungs = append(rungs, value)
		}
	}

	if line.Along.Kind == Hardware {
		w.findInversions(ctx, rungs)
	}
	for i := 1; i < len(rungs); i++ {
		// No number of quarters leads away from zero.
		if rungs[i-1] > 0 || line.Along.Kind == Choice {
			w.findCliffs(ctx, rungs[i-1], rungs[i])
		}
	}
	return w.Outcome
}

// findInversions compares each rung with the best result of all worse hardware. Comparing only neighbors would miss a
// result that improves a little with each rung.
func (w *walk) findInversions(ctx context.Context, rungs []float64) {
	for i := 0; i+1 < len(rungs); i++ {
		best := rungs[i+1]
		for _, other := range rungs[i+2:] {
			if w.cost(other, best) > 1 {
				best = other
			}
		}
		w.confirm(ctx, Inversion, best, rungs[i], inversionCost)
	}
}

// findCliffs bisects an interval for as long as it costs more than a single step may.
func (w *walk) findCliffs(ctx context.Context, low, high float64) {
	if w.cost(low, high) <= cliffCost {
		return
	}
	middle, divisible := w.Line.Along.split(low, high)
	if !divisible {
		w.confirm(ctx, Cliff, low, high, w.Line.Along.allowedCost(low, high))
		return
	}

	// Either part may have a cliff, and the costlier part may be only a slope.
	if w.ensure(ctx, middle) {
		w.findCliffs(ctx, low, middle)
		w.findCliffs(ctx, middle, high)
	}
}

// confirm adds a finding if the value `bad` costs more than the limit relative to the value `good`, both in the known
// results and in every repetition. The repetitions alternate, so that a busy period of the machine affects both sides.
func (w *walk) confirm(ctx context.Context, problem Problem, good, bad, limit float64) {
	if w.cost(good, bad) <= limit {
		return
	}

	f := Finding{Problem: problem, Cost: math.Inf(1)}
	for range repetitions {
		goodResult, measured := w.measure(ctx, good)
		if !measured {
			return
		}
		badResult, measured := w.measure(ctx, bad)
		if !measured {
			return
		}

		cost := w.load.cost(goodResult, badResult)
		if cost <= limit {
			return
		}
		if cost < f.Cost {
			f.Good, f.Bad, f.Cost = Sample{good, goodResult}, Sample{bad, badResult}, cost
		}
	}
	w.Findings = append(w.Findings, f)
}

// cost compares two values that have been measured.
func (w *walk) cost(from, to float64) float64 { return w.load.cost(w.curve[from], w.curve[to]) }

// ensure measures a value unless an earlier line has done so, and reports whether the value has a result.
func (w *walk) ensure(ctx context.Context, value float64) bool {
	known := w.results[w.origin.With(w.Line.Along.Name, value).String()]
	if len(known) > 0 {
		w.curve[value] = w.typical(known)
		return true
	}
	_, measured := w.measure(ctx, value)
	return measured
}

// measure runs the load, and returns false if it fails in every repetition. Such a point is reported once, and is not
// measured again.
func (w *walk) measure(ctx context.Context, value float64) (float64, bool) {
	point := w.origin.With(w.Line.Along.Name, value)
	key := point.String()
	if w.failed[key] {
		return 0, false
	}

	var failure error
	for range repetitions {
		if ctx.Err() != nil {
			break
		}
		result, err := w.load.Measure(ctx, point)
		if err == nil && result > 0 {
			w.results[key] = append(w.results[key], result)
			w.curve[value] = w.typical(w.results[key])
			return result, true
		}
		failure = err
		if err == nil {
			failure = fmt.Errorf("the result is %g", result)
		}
	}

	// An interruption says nothing about the point.
	if ctx.Err() == nil {
		w.failed[key] = true
		w.Findings = append(w.Findings, Finding{Problem: Failure, Bad: Sample{Value: value}, Err: failure})
	}
	return 0, false
}

// typical returns the median of the results. Of two middle results it returns the better one, because a disturbance of
// the machine only makes a result worse.
func (s *Search) typical(results []float64) float64 {
	sorted := slices.Sorted(slices.Values(results))
	if s.load.IsLatency {
		return sorted[(len(sorted)-1)/2]
	}
	return sorted[len(sorted)/2]
}
