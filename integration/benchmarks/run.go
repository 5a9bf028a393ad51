//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
)

// Run is the state of one section: its directory, and the figures measured so far.
type Run struct {
	options
	ctx    context.Context
	dir    string
	result report.Result

	launcher  harness.Launcher  // starts the brokers of a comparison under the cloud profile; nil for plain loopback
	cloud     *emulate.Emulator // the owner of launcher
	kafka     *sharedKafka
	warmUp    time.Duration // the time that is left for warming up JVMs
	stored    *report.Results
	published []report.Figure // the figures of the main page so far
}

// record adds a figure to the result and prints it. It ignores NaN and infinite values, which occur when a section
// fails early.
func (r *Run) record(f report.Figure, samples []float64) {
	if math.IsNaN(f.Value) || math.IsInf(f.Value, 0) {
		return
	}
	if len(samples) > 1 {
		f.Samples, f.Min, f.Max = len(samples), slices.Min(samples), slices.Max(samples)
	}
	r.result.Figures = append(r.result.Figures, f)
	line := fmt.Sprintf("%-80s %s", f.Label(), f.Text())
	if f.Missed() {
		line += "  MISSED, should be " + f.Target()
	} else if f.Target() != "" {
		line += "  met, " + f.Target()
	}
	progress("   %s", line)
}

// atMost records a figure that must not exceed target.
func (r *Run) atMost(name, unit string, value, target float64, samples []float64) {
	r.record(report.Figure{Name: name, Unit: unit, Value: value, AtMost: &target}, samples)
}

// atLeast records a figure that must reach target.
func (r *Run) atLeast(name, unit string, value, target float64, samples []float64) {
	r.record(report.Figure{Name: name, Unit: unit, Value: value, AtLeast: &target}, samples)
}

// info records a figure that has no target.
func (r *Run) info(name, unit string, value float64, samples []float64) {
	r.record(report.Figure{Name: name, Unit: unit, Value: value}, samples)
}

// percentile returns the sample at the fraction p of the sorted samples, or NaN if there are none.
func percentile(samples []float64, p float64) float64 {
	if len(samples) == 0 {
		return math.NaN()
	}
	return slices.Sorted(slices.Values(samples))[int(p*float64(len(samples)-1)+0.5)]
}

func median(samples []float64) float64 { return percentile(samples, 0.5) }

func (r *Run) timeout(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(r.ctx, d)
	context.AfterFunc(ctx, cancel)
	return ctx
}

// rounds returns the argument short if the flag -short is set, and the argument full otherwise.
func (r *Run) rounds(full, short int) int {
	if r.short {
		return short
	}
	return full
}

// sized returns the value of -size, or else the given default. With -short it returns a fiftieth of the default.
func (r *Run) sized(full int) int { return cmp.Or(r.size, r.rounds(full, max(full/50, 1))) }

// cluster starts Balsa with the given settings in a subdirectory.
func (r *Run) cluster(nodes int, name string, set ...string) (*harness.Cluster, error) {
	return r.start(harness.Options{Nodes: nodes, Dir: filepath.Join(r.dir, name), Set: set})
}

func (r *Run) start(o harness.Options) (*harness.Cluster, error) {
	c, err := harness.New(o)
	if err != nil {
		return nil, err
	}
	if err := c.Start(r.timeout(time.Minute)); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// benchReport is the part of the output of `balsa bench` that the sections use.
type benchReport struct {
	Records float64 `json:"records"`
	Seconds float64 `json:"seconds"`
	Rate    float64 `json:"records_per_second"`
	Ack     struct {
		P50 float64 `json:"p50_ms"`
		P99 float64 `json:"p99_ms"`
	} `json:"ack_latency"`
}

// bench runs a subcommand of `balsa bench`, and returns an error if any record fails. The arguments are formatted by
// fmt.Sprint.
func (r *Run) bench(brokers []string, command string, args ...any) (benchReport, error) {
	var result benchReport
	bin, err := harness.Build()
	if err != nil {
		return result, err
	}
	cmd := exec.CommandContext(r.timeout(5*time.Minute), bin, "bench", command, "--brokers", strings.Join(brokers, ","), "-o", "json")
	for _, arg := range args {
		cmd.Args = append(cmd.Args, fmt.Sprint(arg))
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return result, fmt.Errorf("balsa bench %s: %w: %s%s", command, err, stderr.String(), out)
	}
	err = json.Unmarshal(out, &result)
	return result, err
}
