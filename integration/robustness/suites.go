//go:build robustness

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// suite is a set of Go tests. Each pass runs them in new processes, with a new seed.
type suite struct {
	name  string
	what  string
	share float64 // the suite's fraction of the run's duration; it runs at least once
	args  []string
	env   func(rng *rand.Rand) []string
}

type suiteResult struct {
	Name    string  `json:"name"`
	Passes  int     `json:"passes"`
	Seconds float64 `json:"seconds"`
	Result  string  `json:"result"`
}

func suites() []suite {
	return []suite{
		{
			name: "inbox", what: "inbox conformance against a model of Raft from the paper", share: 0.04,
			args: []string{"-run", "TestInboxConformance|TestRule[1456]", "./cluster/transport", "-rapid.checks=2000"},
		},
		{
			name: "crash", what: "a simulated file system: a kill or power loss at every operation, with torn and unsynced writes", share: 0.04,
			args: []string{"-run", "Crash|Kill|PowerLoss|Torn|FailedSync|EveryError|Flip|VoteIsWritten|Rule[789]|Rule10", "./segment", "./partition", "./cluster/votes", "./cluster/controller"},
		},
		{
			name: "tickets", what: "append tickets: no hole and no duplicate under failing transfers", share: 0.04,
			args: []string{"-run", "TestRule15|TestTransferDrains|TestDuplicateInFlight", "./partition"},
		},
		{
			name: "identity", what: "loss of the log, the votes, the high watermark, the metadata or the whole disk", share: 0.04,
			args: []string{
				"-run", "Rule1[A-Z]|Rule12|Rule13|Wiped|LostReplica|Identity|Founders|Foreign", "./partition", "./cluster",
				"./cluster/controller", "./cluster/moves", "./cluster/repair", "./cluster/replica", "./integration/simulation",
			},
			env: newSeed,
		},
		{
			name: "simulation", what: "whole clusters in one process, in simulated time", share: 0.25,
			args: []string{"-run", "TestSimulation", "./integration/simulation"},
			env:  newSeed,
		},
	}
}

func newSeed(rng *rand.Rand) []string {
	return []string{"BALSA_SEED=" + strconv.FormatUint(rng.Uint64N(1<<53), 10)}
}

// run repeats the suite's tests until its share of the duration is used up. If they fail, it writes their output to a
// file in dir, which the error names.
func (s suite) run(ctx context.Context, rng *rand.Rand, duration time.Duration, dir string) (suiteResult, error) {
	r := suiteResult{Name: s.name, Result: "passed"}
	begin := time.Now()
	for time.Since(begin) < time.Duration(s.share*float64(duration)) || r.Passes == 0 {
		args := append([]string{"test", "-count=1", "-timeout=30m"}, s.args...)
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.WaitDelay = 10 * time.Second
		cmd.Env = os.Environ()
		if s.env != nil {
			cmd.Env = append(cmd.Env, s.env(rng)...)
		}
		out, err := cmd.CombinedOutput()
		if ctx.Err() != nil {
			r.Result = "interrupted"
			break
		}
		r.Passes++
		if err != nil {
			r.Result = "FAILED"
			file := filepath.Join(dir, s.name+".txt")
			if werr := os.WriteFile(file, out, 0o644); werr != nil {
				return r, werr
			}
			return r, violated(fmt.Errorf("%s\ngo %v, environment %v", tail(out, 4000), args, cmd.Env[len(os.Environ()):]), "suite %s failed, its output is in %s", s.name, file)
		}
	}
	r.Seconds = time.Since(begin).Seconds()
	return r, nil
}

func tail(b []byte, max int) string {
	if len(b) > max {
		b = b[len(b)-max:]
	}
	return string(b)
}
