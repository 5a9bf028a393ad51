package sweep

import "math"

const (
	// quarter is the ratio of two values that are one step apart.
	quarter = 1.25
	// cliffCost is the factor that one step may cost.
	cliffCost = 2
	// inversionCost is the factor by which better hardware may appear worse, because short measurements are noisy.
	inversionCost = 1.25
)

// split returns a value near the geometric middle of an interval. It returns false if the interval is a single step.
// The lower part is a whole number of steps, so that a bisection ends in full quarters wherever possible.
func (c Condition) split(low, high float64) (float64, bool) {
	if c.Kind == Choice {
		return 0, false
	}

	// The allowance keeps the rounding of an earlier split from adding a step.
	const rounding = 0.05
	steps := math.Ceil(math.Log(high/low)/math.Log(quarter) - rounding)
	if steps < 2 {
		return 0, false
	}
	middle := low * math.Pow(quarter, math.Floor(steps/2))

	// Use whole numbers or three significant digits, which a reader can type into another tool.
	if c.Kind == Demand {
		middle = max(math.Floor(middle), low+1)
	} else {
		scale := math.Pow(10, 2-math.Floor(math.Log10(middle)))
		middle = math.Round(middle*scale) / scale
	}
	return middle, middle < high
}

// allowedCost returns the factor that a single step may cost. Small whole numbers are more than a quarter apart, so the
// limit grows in proportion to such a step.
func (c Condition) allowedCost(low, high float64) float64 {
	if c.Kind != Demand {
		return cliffCost
	}
	return cliffCost * max(1, high/low/quarter)
}
