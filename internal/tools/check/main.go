// Command check compiles and runs suites of tests and other checks, for `make test` and for CI.
//
//	check [-seed N] [-strict] SUITE... [-- TEST FLAGS]
//
// It must run in the root of the repository. The complete output of each step is kept in bin/check/logs. The report at
// the end has the time of each suite, the slowest and the skipped tests, and a command that reproduces each failure.
// docs/design/testing.md explains how the steps share the machine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	seed := flag.Uint64("seed", 0, "the seed of the randomized tests (default: derived from the commit)")
	bin := flag.String("bin", "bin", "the `DIRECTORY` of the binary balsa, and of this command's files")
	strict := flag.Bool("strict", false, "fail if a test is skipped unexpectedly, for example because a tool is missing")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *seed == 0 {
		*seed = seedOfCommit(ctx)
	}
	ok, err := check(ctx, *bin, *seed, *strict, flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "check:", err)
		os.Exit(2)
	}
	if !ok {
		os.Exit(1)
	}
}

func check(ctx context.Context, bin string, seed uint64, strict bool, args []string) (ok bool, err error) {
	began := time.Now()
	p := planner{seed: seed}
	if p.bin, err = filepath.Abs(bin); err != nil {
		return false, err
	}
	if i := slices.Index(args, "--"); i >= 0 {
		args, p.flags = args[:i], args[i+1:]
	}
	if len(args) == 0 {
		return false, errors.New("name at least one suite")
	}
	p.scratch = memoryScratch()
	defer func() {
		if ok || ctx.Err() != nil {
			_ = os.RemoveAll(p.scratch)
		} else if p.scratch != "" && os.Remove(p.scratch) != nil {
			fmt.Printf("The failed tests left files in %s. They use memory until you delete them.\n", p.scratch)
		}
	}()
	if err := p.plan(ctx, suites(p.bin, seed), args); err != nil {
		return false, err
	}
	logs := filepath.Join(p.bin, "check", "logs")
	if err := os.MkdirAll(logs, 0o755); err != nil {
		return false, err
	}
	fmt.Printf("%d steps with seed %d; their output is in %s\n", len(p.steps), seed, logs)
	verbose := slices.Contains(p.flags, "-v")
	schedule(p.steps, capacities(runtime.GOMAXPROCS(0)),
		func(s *step) { s.run(ctx, logs) },
		func(s *step) { printStep(os.Stdout, s, time.Since(began), verbose) })
	return report(os.Stdout, p.steps, time.Since(began), strict), nil
}

// seedOfCommit returns a seed that is the same in every run of a commit. It is 1 in a source archive.
func seedOfCommit(ctx context.Context) uint64 {
	hash, _ := exec.CommandContext(ctx, "git", "rev-parse", "HEAD").Output()
	seed, _ := strconv.ParseUint(fmt.Sprintf("%.6s", strings.TrimSpace(string(hash))), 16, 64)
	return max(seed, 1)
}
