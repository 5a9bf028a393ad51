//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/keyedload"
)

const (
	// baselineCommit is the release to which the targets of the section baseline refer.
	baselineCommit = "df48c05c"
	baselineName   = "Baseline"

	idleCost     = "CPU of 1,000 partitions that are awake but idle"
	overloadRate = "Acknowledged share of the highest rate when three times that rate is offered"
)

// target is a limit for one of Balsa's figures: a minimum for rates, and a maximum for all others. If other names a
// product, the limit applies to Balsa's figure divided by that product's.
type target struct {
	figure, other string
	limit         float64
}

// judge records the targets with their figures. A target whose figure is missing is an error.
func (r *Run) judge(figures []report.Figure, targets ...target) error {
	var missing []string
	for _, t := range targets {
		ours, measured := report.Find(figures, t.figure, report.Balsa)
		theirs, compared := report.Find(figures, t.figure, t.other)
		if !measured || (t.other != "" && (!compared || theirs.Value == 0)) {
			missing = append(missing, t.figure)
			continue
		}
		f := report.Figure{Name: t.figure, Unit: ours.Unit, Value: ours.Value, Note: ours.Note}
		if t.other != "" {
			f.Name += ", relative to " + t.other
			f.Unit, f.Value, f.JIT = "times", ours.Value/theirs.Value, theirs.JIT
		}
		if ours.IsRate() {
			f.AtLeast = &t.limit
		} else {
			f.AtMost = &t.limit
		}
		r.record(f, nil)
	}
	if len(missing) > 0 {
		return fmt.Errorf("not measured: %s", strings.Join(missing, "; "))
	}
	return nil
}

// checkTargets judges the figures of the main page, from this run or from -out. It measures nothing.
func checkTargets(r *Run) error {
	return r.judge(r.published, slices.Concat([]target{
		{highestRateName(1000), kafkaName, 3},
		{fixedRateName(100, 20_000, tailLatency), kafkaName, 0.25},
		{singleLatency, kafkaName, 1},
		{batchNames.write + ", 100 B", "", 500_000},
		{batchNames.write + ", 1 KiB", "", 100_000},
		{topicCreation, "", 5},
		{queueNames.write + ", 100 B", "", 50_000},
		{queueNames.read + ", 100 B", "", 150_000},
		{sleepingMemory + "partition", "", 4},
		{sleepingMemory + "queue", "", 4},
	}, r.shapeTargets(), rocketMQTargets(1))...)
}

// compareBaseline measures this build and an older one in alternating runs.
func compareBaseline(r *Run) (err error) {
	binary := r.baseline
	if binary == "" {
		if binary, err = harness.BuildCommit(r.ctx, baselineCommit); err != nil {
			return err
		}
	}
	err = r.alternate([]product{r.currentBalsa(), r.balsaProduct(baselineName, harness.Options{Binary: binary})},
		keyed(100, atRate(lightRate)),
		keyed(1000, atRate(lightRate), whileIdle, highestRate, overloaded),
		keyed(4000, highestRate),
		withTopics(largeBatches, killLeader))
	if f, measured := report.Find(r.result.Figures, overloadRate, report.Balsa); measured {
		r.atLeast(overloadRate, f.Unit, f.Value, 90, nil)
	}
	return errors.Join(err, r.judge(r.result.Figures, []target{
		{highestRateName(1000), baselineName, 3},
		{highestRateName(4000), baselineName, 8},
		{fixedRateName(100, lightRate, usedCores), baselineName, 0.5},
		{fixedRateName(1000, lightRate, usedCores), baselineName, 0.5},
		{fixedRateName(1000, lightRate, usedMemory), baselineName, 0.5},
		{idleCost, baselineName, 1.0 / 3},
		// These must be no worse than before. The limits allow for noise, so that two equal builds usually pass.
		{batchNames.write + ", 100 B", baselineName, 0.9},
		{batchNames.write + ", 1 KiB", baselineName, 0.9},
		{bytesWritten, baselineName, 1.01},
		{writePause, baselineName, 1.25},
	}...))
}

// whileIdle measures the partitions after a load, long before they fall asleep.
func whileIdle(c *keyedComparison) error {
	cores, err := c.idleCores(c.length(3), c.brokers)
	if err == nil {
		c.add(idleCost, "cores", cores[0])
	}
	return err
}

// overloaded offers three times the highest rate. The step highestRate also overloads the brokers, so it would hide a
// collapse. A slightly higher fixed rate therefore first shows whether they reach more with a shorter backlog.
func overloaded(c *keyedComparison) error {
	if c.product != report.Balsa {
		return nil
	}
	err := c.measure(1.25*c.highest, 5, func(r *keyedload.Result, _ float64) { c.highest = max(c.highest, r.Rate()) })
	if err != nil {
		return err
	}
	return c.measure(3*c.highest, 6, func(r *keyedload.Result, _ float64) {
		c.add(overloadRate, "%", 100*r.Rate()/c.highest)
	})
}
