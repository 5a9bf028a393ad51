//go:build benchmarks

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/balsa-broker/balsa/integration/harness"
)

// runIsolated runs a section in a child process with its own network namespace, and takes over its figures. The child
// also gets the given flags. If the namespace cannot be created, the error wraps the argument unavailable.
func (r *Run) runIsolated(section string, flags []string, unavailable error) error {
	bin, err := harness.Build()
	if err != nil {
		return err
	}

	// The last value of a flag applies.
	file := filepath.Join(r.dir, "result.json")
	args := slices.Concat(flags, []string{"-only", section, "-dir", r.dir, "-result", file})
	cmd, err := harness.Isolate(r.ctx, args...)
	if err != nil {
		return fmt.Errorf("%w: %w", unavailable, err)
	}
	cmd.Env = append(cmd.Env, "BALSA_BIN="+bin)
	failure := cmd.Run()

	// A section that has failed may still have figures.
	result, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(result, &r.result)
	}
	return errors.Join(failure, err)
}

// runForParent runs the one selected section in a process from harness.Isolate, and saves its figures in o.resultFile.
// The parent process judges them, and passes the time for the warm-up as -within.
func runForParent(ctx context.Context, s section, o options) error {
	r := &Run{ctx: ctx, dir: o.dir, options: o, warmUp: o.within}
	failure := s.measure(r)
	result, err := json.Marshal(r.result)
	if err != nil {
		return err
	}
	return errors.Join(failure, os.WriteFile(o.resultFile, result, 0o644))
}
