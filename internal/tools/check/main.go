// Command check compiles and runs suites of tests and other checks, for `make test` and for CI.
//
//	check [-seed N] [-strict] SUITE... [-- TEST FLAGS]
//	check [-seed N] [-strict] [-list] [-part I/N] all
//	check [-seed N] [-strict] [-list] [-base COMMIT] [-within DURATION] change
//
// It must run in the root of the repository. The complete output of each step is kept in bin/check/logs. The report at
// the end has the time of each suite, the slowest and the skipped tests, and a command that reproduces each failure.
// docs/design/testing.md explains how the steps share the machine, and how the jobs for a change are selected.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

func main() {
	e := &execution{began: time.Now(), out: os.Stdout}
	var ci ciOptions
	flag.Uint64Var(&e.seed, "seed", 0, "the seed of the randomized tests (default: derived from the commit)")
	flag.StringVar(&e.bin, "bin", "bin", "the `DIRECTORY` of the binary balsa, and of this command's files")
	flag.BoolVar(&e.strict, "strict", false, "fail if a test is skipped unexpectedly, for example for a missing tool")
	flag.StringVar(&ci.base, "base", "", "the `COMMIT` before the change (default: the latest one that has passed)")
	flag.DurationVar(&ci.within, "within", 30*time.Minute, "the time to fill with jobs that the change does not need")
	flag.StringVar(&ci.part, "part", "", "run only part `I/N` of all suites")
	flag.BoolVar(&ci.list, "list", false, "print the selected jobs, and run nothing")
	flag.StringVar(&ci.historyFile, "history", defaultHistoryFile(), "the `FILE` with the results of earlier runs")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if e.seed == 0 {
		e.seed = seedOfCommit(ctx)
	}
	var err error
	e.bin, err = filepath.Abs(e.bin)
	exitOnError(err)
	e.suites = suites(e.bin, e.seed)

	ok, err := e.check(ctx, flag.Args(), ci)
	exitOnError(err)
	if !ok {
		os.Exit(1)
	}
}

func exitOnError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "check:", err)
		os.Exit(2)
	}
}

// An execution is one run of this command. It runs the steps of one or more plans, and reports them together.
type execution struct {
	planner
	suites []suite
	out    io.Writer
	began  time.Time
	strict bool
}

func (e *execution) check(ctx context.Context, args []string, ci ciOptions) (ok bool, err error) {
	names := args
	if i := slices.Index(args, "--"); i >= 0 {
		names = args[:i]
		e.flags = args[i+1:]
	}
	if len(names) == 0 {
		return false, errors.New("name at least one suite")
	}

	// Prepare the directories. The files of failed tests are kept.
	if err := os.MkdirAll(e.logs(), 0o755); err != nil {
		return false, err
	}
	e.scratch = memoryScratch()
	defer func() {
		if ok || ctx.Err() != nil {
			_ = os.RemoveAll(e.scratch)
		} else if e.scratch != "" && os.Remove(e.scratch) != nil {
			fmt.Fprintf(e.out, "Failed tests left files in %s. They use memory until you delete them.\n", e.scratch)
		}
	}()

	// Both runs of CI include the quick tier, which `make test` names first.
	if kind := names[len(names)-1]; kind == everything || kind == change {
		if len(e.flags) > 0 || slices.ContainsFunc(names, func(n string) bool { return n != kind && n != "test" }) {
			return false, fmt.Errorf("%s accepts neither other suites nor test flags", kind)
		}
		return e.runCI(ctx, kind, ci)
	}
	jobs, err := listJobs(ctx, e.suites, names)
	if err != nil {
		return false, err
	}
	e.execute(ctx, jobs, nil)
	return e.report(), nil
}

// execute runs jobs, and returns whether none has failed. If mayStart is not nil, it can defer each step.
func (e *execution) execute(ctx context.Context, jobs []job, mayStart func(*step) bool) (ok bool) {
	earlier := len(e.steps)
	e.plan(jobs)
	steps := e.steps[earlier:]
	fmt.Fprintf(e.out, "%d steps with seed %d; their output is in %s\n", len(steps), e.seed, e.logs())

	run := func(s *step) {
		if mayStart != nil && !mayStart(s) {
			s.err = errDeferred
			return
		}
		s.run(ctx, e.logs())
	}
	verbose := slices.Contains(e.flags, "-v")
	ended := func(s *step) { printStep(e.out, s, time.Since(e.began), verbose) }
	schedule(steps, capacities(runtime.GOMAXPROCS(0)), run, ended)
	return !slices.ContainsFunc(steps, func(s *step) bool { return s.err != nil && !errors.Is(s.err, errDeferred) })
}

func (e *execution) report() (ok bool) {
	return report(e.out, e.steps, time.Since(e.began), e.strict)
}

func (e *execution) logs() string { return filepath.Join(e.bin, "check", "logs") }

// seedOfCommit returns a seed that is the same in every run of a commit. It is 1 in a source archive.
func seedOfCommit(ctx context.Context) uint64 {
	hash, _ := git(ctx, "rev-parse", "HEAD")
	seed, _ := strconv.ParseUint(fmt.Sprintf("%.6s", hash), 16, 64)
	return max(seed, 1)
}
