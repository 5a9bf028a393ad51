//go:build benchmarks

package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/sweep"
)

// sweepTime is the time after which the section sweep begins no further pair, unless -pairs is set.
const sweepTime = 23 * time.Minute

// sweepOptions are the flags of the section sweep.
type sweepOptions struct {
	seed              uint64
	pairs             int    // for each load; negative for as many as fit into sweepTime
	loads, conditions string // comma-separated names; empty for all
}

func (o *sweepOptions) defineFlags() {
	flag.Uint64Var(&o.seed, "seed", 1, "selects the pairs of conditions in the section sweep")
	flag.IntVar(&o.pairs, "pairs", -1,
		"number of pairs of conditions for each load of the section sweep; -1 continues for "+sweepTime.String())
	flag.StringVar(&o.loads, "loads", "", "comma-separated loads for the section sweep (default: all)")
	flag.StringVar(&o.conditions, "conditions", "", "comma-separated conditions for the section sweep (default: all)")
}

// sweepConditions searches for the conditions under which a load collapses. docs/design/sweep.md describes the method.
func sweepConditions(r *Run) error {
	loads, conditions, err := r.sweep.selection()
	if err != nil {
		return err
	}
	return r.onTestbed("sweep", func(b *testbed) error {
		b.search(loads, conditions)
		return r.ctx.Err()
	})
}

// selection returns the loads that -loads names, and the names in -conditions.
func (o *sweepOptions) selection() (loads []sweptLoad, conditions []string, err error) {
	var knownLoads, knownConditions []string
	for _, l := range sweptLoads {
		knownLoads = append(knownLoads, l.name)
	}
	for _, c := range sweptConditions {
		knownConditions = append(knownConditions, c.Name)
	}
	names, loadsErr := splitNames("load", o.loads, knownLoads)
	conditions, conditionsErr := splitNames("condition", o.conditions, knownConditions)

	for _, l := range sweptLoads {
		if len(names) == 0 || slices.Contains(names, l.name) {
			loads = append(loads, l)
		}
	}
	return loads, conditions, errors.Join(loadsErr, conditionsErr)
}

// splitNames splits the value of a flag, and rejects the names that are not known.
func splitNames(noun, list string, known []string) ([]string, error) {
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("there is no %s %q; choose from %s", noun, name, strings.Join(known, ", "))
		}
	}
	return names, nil
}

// search sweeps the loads, prints each curve, and records the number of findings.
func (b *testbed) search(loads []sweptLoad, conditions []string) {
	var findings []string
	lines, start := 0, time.Now()
	follow := func(search *sweep.Search, line sweep.Line) {
		if b.ctx.Err() != nil {
			return
		}
		outcome := search.Sweep(b.ctx, line)
		lines++
		progress("   %s", outcome.Curve())
		for _, f := range outcome.Findings {
			findings = append(findings, outcome.Describe(f))
			progress("FOUND %s", outcome.Describe(f))
		}
	}

	// Sweep each condition singly, however long that takes.
	searches, pairs := make([]*sweep.Search, len(loads)), make([][]sweep.Line, len(loads))
	rounds := 0
	for i, l := range loads {
		load := l.on(b)
		searches[i] = sweep.New(load)
		for _, line := range sweep.Among(load.Singles(), conditions) {
			follow(searches[i], line)
		}
		pairs[i] = sweep.Among(load.Pairs(b.sweep.seed), conditions)
		rounds = max(rounds, len(pairs[i]))
	}

	// The loads take turns with their pairs, so that the time limit affects all of them alike.
	if b.sweep.pairs >= 0 {
		rounds = min(rounds, b.sweep.pairs)
	} else if b.short {
		rounds = min(rounds, 1)
	}
	for round := range rounds {
		for i := range loads {
			hasTime := b.sweep.pairs >= 0 || time.Since(start) < sweepTime
			if hasTime && round < len(pairs[i]) {
				follow(searches[i], pairs[i][round])
			}
		}
	}

	// Repeat the findings, which are hard to spot among the curves.
	for _, f := range findings {
		progress("   %s", f)
	}
	b.info(fmt.Sprintf("Sweeps of one condition, with the seed %d", b.sweep.seed), "sweeps", float64(lines), nil)
	b.atMost("Cliffs, inversions and failures", "findings", float64(len(findings)), 0, nil)
}
