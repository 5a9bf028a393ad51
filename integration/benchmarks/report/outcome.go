package report

import (
	"slices"
	"strings"
)

// TiePercent is the smallest difference between two medians that can be a win or a loss. It is about the typical
// difference between the best and the worst run of one figure.
const TiePercent = 15

// Outcome is the result of comparing two figures.
type Outcome string

const (
	Win  Outcome = "win"
	Loss Outcome = "loss"
	// Tie means that the difference is within the noise.
	Tie Outcome = "tie"
	// Undecided means that the medians differ, but a figure has too few runs to show its noise.
	Undecided Outcome = "too few runs"
)

// Against returns the outcome for f. A win or a loss needs medians that differ by TiePercent of the smaller one, and
// ranges that do not overlap.
func (f Figure) Against(other Figure) Outcome {
	lower, higher := f, other
	if lower.Value > higher.Value {
		lower, higher = higher, lower
	}

	switch {
	case lower.Value == higher.Value || 100*higher.Value < (100+TiePercent)*lower.Value:
		return Tie
	case min(f.Samples, other.Samples) < Runs:
		return Undecided
	case lower.Max >= higher.Min:
		return Tie
	case (f.Value > other.Value) == f.IsRate():
		return Win
	}
	return Loss
}

// outcomes describes Balsa's result in a row of figures. It names the other products if there are several.
func outcomes(group []Figure) string {
	ours, measured := Find(group, group[0].Name, Balsa)
	others := slices.DeleteFunc(slices.Clone(group), func(f Figure) bool { return f.product() == Balsa })
	if !measured || len(others) == 0 {
		return "not compared"
	}
	if len(others) == 1 {
		return string(ours.Against(others[0]))
	}

	var texts []string
	for _, f := range others {
		texts = append(texts, string(ours.Against(f))+" against "+f.Product)
	}
	return strings.Join(texts, "; ")
}

// losses returns a table row for each figure of one section in which Balsa loses, with the best of the winners.
func losses(figures []Figure) (rows []string) {
	for _, group := range groupBy(figures, byName) {
		ours, measured := Find(group, group[0].Name, Balsa)
		best := ours
		for _, f := range group {
			if ours.Against(f) == Loss && (f.Value > best.Value) == f.IsRate() {
				best = f
			}
		}
		if measured && best.product() != Balsa {
			rows = append(rows, row(ours.Name, ours.Text(), best.Product+": "+best.Text()))
		}
	}
	return rows
}
