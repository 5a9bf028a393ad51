//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
)

const (
	// These take the place of a product in a target.
	diskName  = "the disk's limit"
	aloneName = "that without the reader"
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
	if r.stored.Emulation != nil {
		return checkCloudTargets(r)
	}
	return checkLoopbackTargets(r)
}

func checkCloudTargets(r *Run) error {
	overKafka := []target{{highestRateName(100), kafkaName, 1}, {highestRateName(1000), kafkaName, 3}}
	overRabbitMQ := []target{{queueMessages.write, rabbitMQName, 3}, {queueMessages.read, rabbitMQName, 3}}
	targets := slices.Concat(overKafka, overRabbitMQ)
	problems := []error{r.judge(r.published, targets...)}

	// A ratio proves nothing if it is within the noise, or if a JVM was still compiling.
	for _, t := range targets {
		ours, measured := report.Find(r.published, t.figure, report.Balsa)
		theirs, compared := report.Find(r.published, t.figure, t.other)
		if !measured || !compared {
			continue // judge has reported it
		}
		if outcome := ours.Against(theirs); outcome != report.Win {
			problems = append(problems, fmt.Errorf("%s: no win against %s (%s)", t.figure, t.other, outcome))
		}
		if theirs.JIT != nil && *theirs.JIT >= report.WarmPercent {
			problems = append(problems, fmt.Errorf("%s: %s was not warm", t.figure, t.other))
		}
	}
	return errors.Join(problems...)
}

func checkLoopbackTargets(r *Run) error {
	figures := slices.Clone(r.published)
	refer := func(name, other string, value float64) {
		figures = append(figures, report.Figure{Name: name, Product: other, Value: value})
	}
	diskRecords := r.stored.DiskWriteRate / replicaCount / float64(sustained.size)
	refer(sustained.write, diskName, diskRecords)
	refer(sustained.read, diskName, r.stored.DiskReadRate/float64(sustained.size))
	beside := lightRateName(writerPartitions, latencyBesideReader)
	alone, _ := report.Find(figures, lightRateName(writerPartitions, medianLatency), report.Balsa)
	refer(beside, aloneName, alone.Value)
	// With few partitions, it is enough to reach the lower of two limits.
	kafkaOrDisk := func(name string) target {
		if kafka, found := report.Find(figures, name, kafkaName); found && kafka.Value < 0.9*diskRecords {
			return target{name, kafkaName, 1}
		}
		refer(name, diskName, diskRecords)
		return target{name, diskName, 0.9}
	}
	targets := append([]target{
		kafkaOrDisk(highestRateName(16)),
		kafkaOrDisk(highestRateName(100)),
		{highestRateName(1000), kafkaName, 3},
		{sustained.write, diskName, 0.9},
		{sustained.read, diskName, 0.85},
		{beside, aloneName, 2},
		{smallRecords.write, "", 500_000},
		{sustained.write, "", 100_000},
		{sleepingMemory + "partition", "", 4},
		{sleepingMemory + "queue", "", 4},
	}, rocketMQTargets(1)...)
	return r.judge(figures, targets...)
}
