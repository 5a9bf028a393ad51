//go:build benchmarks

package main

import (
	"flag"
	"regexp"

	"github.com/balsa-broker/balsa/integration/benchmarks/interfaces"
)

func defineInterfaceFlags(o *interfaces.Options) {
	expression := func(to **regexp.Regexp) func(string) error {
		return func(text string) (err error) {
			*to, err = regexp.Compile(text)
			return err
		}
	}
	flag.Func("ways", "for the section interfaces: only the ways whose FEATURE/SECURITY/WAY matches this expression",
		expression(&o.Only))
	flag.Func("skip-ways", "the opposite of -ways", expression(&o.Skip))
	flag.Float64Var(&o.Scale, "scale", 1, "for the section interfaces: the factor for the size of the large inputs")
}

// compareInterfaces prints the time of each way, and then the gaps. Only a way that fails makes the section fail,
// because a single timing is too noisy for a target.
func compareInterfaces(r *Run) error {
	o := r.interfaces
	o.Dir = r.dir
	o.Print = progress
	if r.short {
		o.Scale /= 10
	}
	timings, err := interfaces.Run(r.ctx, o)

	for _, ranking := range []struct {
		title string
		gaps  []interfaces.Gap
	}{
		{"Ways that are slower than another way", interfaces.BetweenWays(timings)},
		{"Ways that are slower in the closed cluster", interfaces.OfClosing(timings)},
		{"Ways whose time grows faster than their input", interfaces.OfGrowth(timings)},
	} {
		progress("%s: %d", ranking.title, len(ranking.gaps))
		for _, gap := range ranking.gaps {
			progress("%v", gap)
		}
	}
	return err
}
