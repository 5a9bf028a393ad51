//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/bystander"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// Balsa's targets. The rate applies only to troubles that use no CPU time once they have begun.
	longestWaitSeconds = 2
	keptRatePercent    = 80

	// A troubled period is longer than the longest wait, so that a stall misses that target.
	quietTime    = 2 * time.Second
	troubledTime = 3 * time.Second
	leadTime     = 500 * time.Millisecond // at full speed before each period

	startTime = 10 * time.Minute // includes the download of a peer
	stepTime  = 2 * time.Minute  // after which a trouble has failed to begin or to end
)

// A period is one measurement of a mix. The rates are in messages per second, for each bystander.
type period struct {
	mix             int // an index
	quiet, troubled []float64
	longestWait     time.Duration
	stalled         bool     // a bystander completed nothing in the troubled period, so its wait ended with the trouble
	jit             *float64 // the share of the compilers, if the brokers are JVMs
}

// A bystanderTurn measures all mixes on one product. After a failure, it continues with a new cluster.
type bystanderTurn struct {
	*Run
	product troubledProduct
	mixes   []bystander.Mix

	cluster  *troubledCluster // nil while none is running
	scenario *bystander.Scenario
	jit      *comparison // observes the compilers of the cluster

	periods  []period      // in the order of their measurement
	failures map[int]error // by mix
}

// measureBystanders alternates between quiet and troubled periods, and records the medians of several rounds. The
// failure of a mix is a result for a peer, but an error for Balsa.
func (r *Run) measureBystanders(product troubledProduct, mixes []bystander.Mix) error {
	t := &bystanderTurn{Run: r, product: product, mixes: mixes, failures: map[int]error{}}
	defer t.stop()

	var problems []error
	for round := range r.rounds(report.Runs, 1) {
		progress("   round %d: %s", round+1, product.name)
		for i, mix := range mixes {
			if t.failures[i] != nil {
				continue
			}
			if err := t.provide(); err != nil {
				t.recordAll()
				return errors.Join(append(problems, fmt.Errorf("start %s: %w", product.name, err))...)
			}

			err := t.measure(i)
			if r.ctx.Err() != nil {
				return r.ctx.Err()
			}
			if err != nil {
				progress("      %s has failed: %v", mixName(mix), err)
				t.failures[i] = err
				t.stop()
			}
			if err != nil && product.name == report.Balsa {
				problems = append(problems, fmt.Errorf("%s: %w", mixName(mix), err))
			}
		}
	}
	t.recordAll()
	return errors.Join(problems...)
}

// provide starts a cluster with warm bystanders, unless one is running.
func (t *bystanderTurn) provide() (err error) {
	if t.cluster != nil {
		return nil
	}
	if t.cluster, err = t.product.startIn(t.dir); err != nil {
		return err
	}

	var o bystander.Options
	for _, mix := range t.mixes {
		o.Troubles = append(o.Troubles, mix.Troubles...)
	}
	t.scenario = bystander.New(t.ctx, t.cluster.Product, o)
	if err := t.scenario.Start(t.timeout(startTime)); err != nil {
		return err
	}

	t.scenario.SetFullSpeed(true)
	t.jit = &comparison{Run: t.Run, nodes: t.cluster.jvms}
	if len(t.cluster.jvms) > 0 {
		t.jit.jvms = []*jvmGroup{{processes: t.cluster.jvms}}
	}
	return t.jit.whenWarm(func() error {
		defer t.jit.observe()()
		return retry.Sleep(t.ctx, time.Duration(t.rounds(10, 1))*time.Second)
	})
}

func (t *bystanderTurn) stop() {
	if t.cluster != nil {
		t.scenario.Close()
		t.cluster.close()
		t.cluster = nil
	}
}

// measure runs a quiet and a troubled period.
func (t *bystanderTurn) measure(mix int) error {
	p := period{mix: mix}
	both := func() (err error) {
		defer t.jit.observe()()
		t.scenario.SetFullSpeed(true)
		if err := retry.Sleep(t.ctx, leadTime); err != nil {
			return err
		}
		if p.quiet, _, err = t.watch(quietTime); err != nil {
			return err
		}
		return t.disturb(&p)
	}

	var err error
	if len(t.jit.jvms) == 0 {
		err = both()
	} else {
		p.jit = new(float64)
		*p.jit, err = t.jit.compilerPercent(both)
	}
	if err != nil {
		return err
	}

	t.periods = append(t.periods, p)
	progress("      %s: longest wait %v; messages/s %.0f, before %.0f",
		mixName(t.mixes[mix]), p.longestWait.Round(time.Millisecond), p.troubled, p.quiet)
	return nil
}

// disturb runs a mix. The longest wait includes the time in which it begins and ends, and the rates do not.
func (t *bystanderTurn) disturb(p *period) error {
	step := func() context.Context {
		ctx, cancel := context.WithTimeoutCause(t.ctx, stepTime, fmt.Errorf("no success within %v", stepTime))
		context.AfterFunc(ctx, cancel)
		return ctx
	}

	// While the trouble begins and ends, the bystanders leave most of the machine to it. They still send every second.
	t.scenario.SetFullSpeed(false)
	round, err := t.scenario.Begin(step(), t.mixes[p.mix])
	if err != nil {
		return err
	}
	t.scenario.SetFullSpeed(true)
	if err := retry.Sleep(t.ctx, leadTime); err != nil {
		return err
	}
	atBeginning := longestWait(t.scenario.Sample())

	var during time.Duration
	if p.troubled, during, err = t.watch(troubledTime); err != nil {
		return err
	}
	p.stalled = slices.Contains(p.troubled, 0)

	t.scenario.SetFullSpeed(false)
	if err := round.End(step()); err != nil {
		return err
	}
	if err := t.scenario.AwaitProgress(step(), 1); err != nil {
		return err
	}
	p.longestWait = max(atBeginning, during, longestWait(t.scenario.Sample()))
	return nil
}

// watch returns the rates and the longest wait of the bystanders in the next period.
func (t *bystanderTurn) watch(length time.Duration) (rates []float64, longest time.Duration, err error) {
	t.scenario.Sample()
	began := time.Now()
	err = retry.Sleep(t.ctx, length)

	samples := t.scenario.Sample()
	seconds := time.Since(began).Seconds()
	for _, s := range samples {
		rates = append(rates, float64(s.Messages)/seconds)
	}
	return rates, longestWait(samples), err
}

func longestWait(samples []bystander.Sample) (longest time.Duration) {
	for _, s := range samples {
		longest = max(longest, s.LongestWait)
	}
	return longest
}

// keptRates returns the rate of each bystander in a troubled period, in percent of its rate without trouble. The latter
// is the median of the nearest quiet periods, because an earlier trouble may still have slowed one of them down.
func (t *bystanderTurn) keptRates(i int) (percents []float64) {
	nearest := t.periods[max(i-1, 0):min(i+2, len(t.periods))]
	for b, troubled := range t.periods[i].troubled {
		var quiet []float64
		for _, p := range nearest {
			quiet = append(quiet, p.quiet[b])
		}
		percents = append(percents, 100*troubled/middle(quiet))
	}
	return percents
}

// middle is like median, but does not favour the higher of two values in the middle.
func middle(samples []float64) float64 {
	sorted := slices.Sorted(slices.Values(samples))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (t *bystanderTurn) recordAll() {
	for i := range t.mixes {
		t.recordMix(i)
	}
}

// recordMix records the medians of a mix.
func (t *bystanderTurn) recordMix(mix int) {
	name := mixName(t.mixes[mix])
	if err := t.failures[mix]; err != nil {
		reason, _, _ := strings.Cut(err.Error(), "\n")
		failure := report.Figure{Name: name + report.Failure, Product: t.product.name, Note: reason}
		t.result.Figures = append(t.result.Figures, failure)
		return
	}

	var waits, typical, jits []float64
	byBystander := map[int][]float64{}
	note := ""
	for i, p := range t.periods {
		if p.mix != mix {
			continue
		}
		waits = append(waits, p.longestWait.Seconds())
		percents := t.keptRates(i)
		for b, percent := range percents {
			byBystander[b] = append(byBystander[b], percent)
		}
		typical = append(typical, middle(percents))
		if p.jit != nil {
			jits = append(jits, *p.jit)
		}
		if p.stalled {
			note = "stalled"
		}
	}
	if len(waits) == 0 {
		return
	}
	var slowest []float64
	for _, percents := range byBystander {
		if slowest == nil || median(percents) < median(slowest) {
			slowest = percents
		}
	}

	figure := func(suffix, unit string, samples []float64) report.Figure {
		return report.Figure{
			Name: name + suffix, Unit: unit, Value: median(samples), Product: t.product.name, Samples: len(samples),
		}
	}
	wait := figure(report.LongestWait, "s", waits)
	wait.Note = note
	medianRate := figure(report.MedianRate, "%", typical)
	if len(jits) > 0 {
		medianRate.JIT = new(median(jits))
	}
	slowestRate := figure(report.SlowestRate, "%", slowest)
	if t.product.name == report.Balsa && len(t.mixes[mix].Troubles) > 0 {
		wait.AtMost = new(float64(longestWaitSeconds))
		if !isBusy(t.mixes[mix]) {
			slowestRate.AtLeast = new(float64(keptRatePercent))
		}
	}
	t.record(wait, waits)
	t.record(medianRate, typical)
	t.record(slowestRate, slowest)
}

func isBusy(mix bystander.Mix) bool {
	return slices.ContainsFunc(mix.Troubles, func(t *bystander.Trouble) bool { return t.Busy })
}

func mixName(mix bystander.Mix) string {
	name := cmp.Or(strings.ReplaceAll(mix.String(), ",", ", "), report.NoTrouble)
	if isBusy(mix) {
		return name + report.Busy
	}
	return name
}
