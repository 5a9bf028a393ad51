// Package report stores the figures that `make benchmarks` measures, and writes them as docs/benchmarks.md with its
// chart, and as the section "Performance" of the README.
package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Figure is one measured value. At most one of the targets AtMost and AtLeast is set.
type Figure struct {
	Name    string   `json:"name"`
	Unit    string   `json:"unit,omitempty"`
	Value   float64  `json:"value"`
	AtMost  *float64 `json:"at_most,omitempty"`
	AtLeast *float64 `json:"at_least,omitempty"`

	Product  string   `json:"product,omitempty"`     // set in comparisons
	JIT      *float64 `json:"jit_percent,omitempty"` // the compiler's share of the CPU time, if a JVM took part
	Note     string   `json:"note,omitempty"`        // what the run has left undone
	Seconds  float64  `json:"seconds,omitempty"`     // for a rate, the length of its shortest run
	Headline bool     `json:"headline,omitempty"`    // the README shows the figure

	Minimum *Minimum `json:"minimum,omitempty"` // set for the latency of a single operation

	// A figure with an X is a point in the chart of its section.
	X float64 `json:"x,omitempty"`

	// The number and the range of the samples from which Value was computed.
	Samples int     `json:"samples,omitempty"`
	Min     float64 `json:"min,omitempty"`
	Max     float64 `json:"max,omitempty"`
}

// Missed reports whether the figure has a target and misses it.
func (f Figure) Missed() bool {
	return (f.AtMost != nil && f.Value > *f.AtMost) || (f.AtLeast != nil && f.Value < *f.AtLeast)
}

// Target describes the figure's target, or returns "" if it has none.
func (f Figure) Target() string {
	switch {
	case f.AtMost != nil && *f.AtMost == 0:
		return "0"
	case f.AtMost != nil:
		return "at most " + Quantity(*f.AtMost, f.Unit)
	case f.AtLeast != nil:
		return "at least " + Quantity(*f.AtLeast, f.Unit)
	}
	return ""
}

// Quantity rounds a value to three significant digits, groups its thousands, and appends the unit.
func Quantity(value float64, unit string) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(math.Abs(value), 'g', 3, 64), 64)
	text := strconv.FormatFloat(rounded, 'f', -1, 64)
	whole, _, _ := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	if value < 0 {
		text = "-" + text
	}
	return strings.TrimSpace(text + " " + unit)
}

// Result is the outcome of one section.
type Result struct {
	Figures []Figure `json:"figures,omitempty"`
	Version string   `json:"version,omitempty"` // the version of the other product, if the section measured one
	Problem Problem  `json:"problem,omitempty"`
}

// Problem says why a section has fewer figures than usual. It takes the place of the missing figures in the tables.
type Problem string

const (
	Failed       Problem = "failed"
	Interrupted  Problem = "interrupted"
	NotInstalled Problem = "not installed"
)

// Setup identifies the code, the machine and the conditions that were measured. Figures from different setups are never
// shown together.
type Setup struct {
	Commit  string `json:"commit"`
	Machine string `json:"machine"`
	Short   bool   `json:"short,omitempty"`
	Profile string `json:"profile,omitempty"` // the emulated conditions; empty for plain loopback
}

// Results holds the figures of one Setup.
type Results struct {
	Setup
	Date          string             `json:"date"`
	Cores         int                `json:"cores"`
	DiskWriteRate float64            `json:"disk_write_bytes_per_second"`
	DiskReadRate  float64            `json:"disk_read_bytes_per_second"`
	DirtyLimit    float64            `json:"dirty_limit_bytes"`
	Hardware      string             `json:"hardware"` // the measured speed of a sync and of loopback
	Software      string             `json:"software"` // the versions of Go and of the clients
	Sections      map[string]*Result `json:"sections"`

	// Emulation is nil if the comparisons were run on plain loopback.
	Emulation *Emulation `json:"emulation,omitempty"`

	bystanders *Results // set by Write
}

const resultsFile = "benchmarks/results.json"

// Load returns the results stored in the docs directory. They are empty if there are none, or if docs is "".
func Load(docs string) (*Results, error) {
	if docs == "" {
		return &Results{Sections: map[string]*Result{}}, nil
	}
	return loadFile(filepath.Join(docs, resultsFile))
}

func loadFile(path string) (*Results, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Load("")
	}
	if err != nil {
		return nil, err
	}
	var stored Results
	if err := json.Unmarshal(text, &stored); err != nil {
		return nil, err
	}
	return &stored, nil
}

// Store saves the results where Load finds them, without generating pages.
func (r *Results) Store(docs string) error { return r.store(filepath.Join(docs, resultsFile)) }

func (r *Results) store(path string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755)); err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// Begin prepares the results for a run. A run adds to the figures of the same setup. Only a complete run may replace
// those of another setup, so that repeating one section can neither mix two commits nor discard an hour's figures.
func (r *Results) Begin(setup Setup, complete bool) error {
	if r.Setup == setup && !complete {
		return nil
	}
	if len(r.Sections) > 0 && !complete {
		return fmt.Errorf("the stored figures are from %+v, but this is %+v: measure all figures, or use another -out",
			r.Setup, setup)
	}
	*r = Results{Setup: setup, Sections: map[string]*Result{}}
	return nil
}
