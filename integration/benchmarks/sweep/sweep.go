// Package sweep searches the conditions of a load for the points at which its performance collapses. It knows nothing
// about brokers: the caller describes the conditions and measures each point. docs/design/sweep.md explains the method.
package sweep

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Kind says how the values of a Condition relate to each other.
type Kind int

const (
	// Demand is an amount of work, such as the number of clients. Its values are whole numbers.
	Demand Kind = iota
	// Hardware is a property for which a larger value is worse, such as the duration of a sync.
	Hardware
	// Choice has no values between those of its ladder, so each rung is one step.
	Choice
)

// Condition is one dimension of the search.
type Condition struct {
	Name string
	Unit string // appended to each value that is printed
	Kind Kind
	// Ladder has the values that are always measured, in ascending order. None may be negative.
	Ladder []float64
	// Base is the value while other conditions are swept.
	Base float64
}

// format prints a value of the condition.
func (c Condition) format(value float64) string {
	return strconv.FormatFloat(value, 'f', -1, 64) + c.Unit
}

// Point has a value for each condition, by its name.
type Point map[string]float64

// With returns a copy of the point in which one condition has another value.
func (p Point) With(name string, value float64) Point {
	changed := maps.Clone(p)
	changed[name] = value
	return changed
}

// String lists the values in the order of their names, so equal points have equal strings.
func (p Point) String() string {
	var values []string
	for _, name := range slices.Sorted(maps.Keys(p)) {
		values = append(values, fmt.Sprintf("%s=%g", name, p[name]))
	}
	return strings.Join(values, " ")
}

// Base returns the point at which each condition has its base value.
func Base(conditions []Condition) Point {
	p := Point{}
	for _, c := range conditions {
		p[c.Name] = c.Base
	}
	return p
}

// Load is a workload together with the conditions that can affect it.
type Load struct {
	Name, Unit string
	// IsLatency says that a smaller result is better. Otherwise the result is a rate.
	IsLatency  bool
	Conditions []Condition
	// Measure runs the load once. A result that is not positive counts as a failure.
	Measure func(context.Context, Point) (float64, error)
}

// cost returns the factor by which the result `to` is worse than the result `from`.
func (l Load) cost(from, to float64) float64 {
	if l.IsLatency {
		return to / from
	}
	return from / to
}
