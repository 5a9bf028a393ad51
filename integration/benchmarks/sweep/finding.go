package sweep

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Problem is the kind of a Finding.
type Problem string

const (
	// Cliff means that a step of a quarter costs more than half of a rate, or more than doubles a latency.
	Cliff Problem = "cliff"
	// Inversion means that better hardware gives a worse result.
	Inversion Problem = "inversion"
	// Failure means that the load fails repeatedly at one point.
	Failure Problem = "failure"
)

// Sample is the result of a load at one value of a condition.
type Sample struct{ Value, Result float64 }

// Finding is a problem that repeated measurements have confirmed.
type Finding struct {
	Problem Problem
	// Good and Bad are the two samples that were compared. A Failure has only Bad.Value.
	Good, Bad Sample
	// Cost is the factor by which Bad is worse than Good, in the repetition that showed the smallest difference.
	Cost float64
	Err  error // the cause of a Failure
}

// Outcome is what the sweep of one line has measured.
type Outcome struct {
	Load     Load
	Line     Line
	Findings []Finding
	curve    map[float64]float64 // the results by the value of Line.Along
}

// Curve lists the results in the order of the values. It also shows the steep slopes that are not findings.
func (o Outcome) Curve() string {
	var samples []string
	for _, value := range slices.Sorted(maps.Keys(o.curve)) {
		samples = append(samples, o.format(Sample{value, o.curve[value]}))
	}
	return fmt.Sprintf("%s (%s) by %s: %s", o.Load.Name, o.Load.Unit, o.Line, strings.Join(samples, ", "))
}

// Describe returns one line of text for one of the findings.
func (o Outcome) Describe(f Finding) string {
	where := fmt.Sprintf("%s: %s (%s) by %s", f.Problem, o.Load.Name, o.Load.Unit, o.Line)
	if f.Problem == Failure {
		return fmt.Sprintf("%s, at %s: %v", where, o.Line.Along.format(f.Bad.Value), f.Err)
	}
	return fmt.Sprintf("%s: %s, but %s (%.1f times worse)", where, o.format(f.Good), o.format(f.Bad), f.Cost)
}

func (o Outcome) format(s Sample) string {
	decimals := 0
	if s.Result < 100 {
		decimals = 1
	}
	return fmt.Sprintf("%.*f at %s", decimals, s.Result, o.Line.Along.format(s.Value))
}
