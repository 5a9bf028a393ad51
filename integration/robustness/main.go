//go:build robustness

// Command robustness tests Balsa's guarantees under faults. It runs the Go test suites of docs/design/safety.md, then
// injects faults into real clusters under load and checks their complete history. docs/design/robustness.md explains
// the output. The exit status is 1 after a violation, and 2 if the run was not possible.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

type options struct {
	duration, round time.Duration
	seed            uint64
	only, skip      string
	replay          int
	clusters, each  int
	suites, shares  bool
	compile         bool
	disk            string
	out, dir, keep  string

	writers []harness.Writer // not a flag: run builds them
}

func main() {
	var o options
	flag.DurationVar(&o.duration, "duration", time.Hour, "total duration of the run")
	flag.DurationVar(&o.round, "round-length", 12*time.Second, "how long a round injects faults")
	flag.Uint64Var(&o.seed, "seed", rand.Uint64N(1<<53), "seed for all random choices (default: a new one)")
	flag.StringVar(&o.only, "only", "", "comma-separated kinds of faults and suites to run (default: all)")
	flag.StringVar(&o.skip, "skip", "", "comma-separated kinds of faults and suites to leave out")
	flag.IntVar(&o.replay, "round", -1, "run only this round of the seed")
	flag.IntVar(&o.clusters, "clusters", 1, "number of clusters to run at once; they share the load")
	flag.IntVar(&o.each, "each", math.MaxInt, "stop when each kind of fault has been injected this often, counting the result in -out")
	flag.BoolVar(&o.suites, "suites", true, "also run the suites of Go tests")
	flag.BoolVar(&o.shares, "shares", true, "add a share group to the load")
	flag.StringVar(&o.disk, "disk", "tmpfs", "the brokers' disks: tmpfs or ext4 (small disks, which need root), or plain (a directory that is never filled)")
	flag.StringVar(&o.out, "out", "", "directory for robustness.json and robustness.md; a result of the same commit is continued (default: only print)")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "directory for the clusters' data")
	flag.StringVar(&o.keep, "keep", "", "directory for the brokers' data and logs after a violation (default: a new one in -dir)")
	list := flag.Bool("list", false, "list the kinds of faults and the suites")
	reportOnly := flag.Bool("report", false, "run nothing; write robustness.md again from the robustness.json in -out")
	note := flag.String("note", "", "with -report: a paragraph that explains the violations")
	flag.BoolVar(&o.compile, "compile", false, "only compile the programs, so that the next run finds them in the build cache")
	flag.Parse()
	if o.replay >= 0 {
		o.clusters = 1
	}
	if *list {
		for _, k := range kinds() {
			fmt.Printf("%-24s %s\n", k.name, k.what)
		}
		for _, s := range suites() {
			fmt.Printf("%-24s %s\n", s.name, s.what)
		}
		return
	}
	if *reportOnly {
		if err := rewritePage(o.out, *note); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(2)
		}
		return
	}
	if o.clusters > 2 {
		if err := relaxTimers(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(2)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, o)
	var v *violation
	switch {
	case errors.As(err, &v):
		os.Exit(1)
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

// wants reports whether a kind of fault or a suite is selected. The name "liveness" stands for all liveness faults.
func (o options) wants(name string) bool {
	in := func(list string) bool {
		list = strings.ReplaceAll(list, "liveness", names(livenessKinds()))
		return strings.Contains(","+list+",", ","+name+",")
	}
	return (o.only == "" || in(o.only)) && !in(o.skip)
}

// run performs the whole run. It leaves no files behind, except the evidence of a violation in a directory that it
// prints.
func run(ctx context.Context, o options) (err error) {
	work, err := os.MkdirTemp(o.dir, "balsa-robustness-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	bin := ""
	if slices.ContainsFunc(kinds(), func(k *kind) bool { return o.wants(k.name) }) {
		bin, err = harness.BuildFaulty(work)
		if err == nil {
			o.writers, err = harness.FranzWriters(work)
		}
	}
	if err != nil || o.compile {
		return err
	}
	faults, err := os.Create(filepath.Join(work, "faults.log"))
	if err != nil {
		return err
	}
	defer func() { _ = faults.Close() }()
	sum, err := newSummary(o)
	if err != nil {
		return err
	}
	sum.faults = faults
	if w, err := harness.LibrdkafkaWriter(); err != nil {
		sum.Skipped = append(sum.Skipped, err.Error())
	} else {
		o.writers = append(o.writers, w)
	}
	fmt.Printf("seed %d, %v\n", o.seed, o.duration)
	keep := sync.OnceValues(func() (string, error) {
		if o.keep == "" {
			return os.MkdirTemp(o.dir, "balsa-violation-")
		}
		return o.keep, os.MkdirAll(o.keep, 0o755)
	})
	err = attack(ctx, o, sum, work, bin, keep)
	for _, v := range sum.found {
		sum.current().Violations = append(sum.current().Violations, v.what)
		report(o, sum, v, faults.Name(), keep)
	}
	if ctx.Err() != nil && len(sum.found) == 0 {
		err = nil // An interrupted run reports what it has done.
	}
	sum.current().Seconds = time.Since(sum.started).Seconds()
	if o.out != "" {
		err = errors.Join(err, sum.write(o.out))
	}
	fmt.Println(sum.page())
	return err
}

// report prints a violation and the command that reproduces it.
func report(o options, sum *summary, v *violation, faults string, keep func() (string, error)) {
	fmt.Printf("\nVIOLATION: %s\n", v.what)
	for _, p := range v.proof {
		fmt.Printf("  %s\n", p)
	}
	dir, err := keep()
	if err == nil {
		err = copyFile(faults, filepath.Join(dir, "faults.log"))
	}
	if err != nil {
		fmt.Println(err)
	}
	fmt.Printf("\nbrokers' data, what they printed and faults.log: %s\n", dir)
	if b, err := os.ReadFile(faults); err == nil {
		fmt.Printf("the end of faults.log:\n%s\n", tail(b, 3000))
	}
	again := ""
	if v.only != "" {
		again += " -only " + v.only
	} else if o.only != "" {
		again += " -only " + o.only
	}
	if o.skip != "" {
		again += " -skip " + o.skip
	}
	if v.round >= 0 {
		again += fmt.Sprintf(" -suites=false -round %d", v.round)
	}
	fmt.Printf("again: make robustness ROBUSTNESS=\"-seed %d%s\"\n", o.seed, again)
}

func copyFile(from, to string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o644)
}

// attack runs the test suites, and then the rounds of fault injection with the broker bin, unless that is empty.
func attack(ctx context.Context, o options, sum *summary, work, bin string, keep func() (string, error)) error {
	end := time.Now().Add(o.duration)
	rng := rand.New(rand.NewPCG(o.seed, 0))
	if o.suites && o.replay < 0 {
		sum.Suites = nil
		for _, s := range suites() {
			if !o.wants(s.name) || ctx.Err() != nil {
				continue
			}
			fmt.Printf("== %s: %s\n", s.name, s.what)
			dir := func() string { d, _ := keep(); return d }
			r, err := s.run(ctx, rng, o.duration, work)
			if err != nil {
				d := dir()
				_ = copyFile(filepath.Join(work, s.name+".txt"), filepath.Join(d, s.name+".txt"))
				if v, ok := errors.AsType[*violation](err); ok && ctx.Err() == nil {
					sum.found = append(sum.found, v)
				}
			}
			sum.Suites = append(sum.Suites, r)
			fmt.Printf("   %d passes, %.0f s: %s\n", r.Passes, r.Seconds, r.Result)
			if err != nil {
				return err
			}
		}
	}
	if bin == "" {
		return nil
	}
	// If one cluster fails, the others finish their current round and stop.
	begin, stop := context.WithDeadline(ctx, end)
	defer stop()
	ended := make(chan error, o.clusters)
	for i := range o.clusters {
		go func() {
			err := attackCluster(ctx, begin, o, sum, filepath.Join(work, fmt.Sprintf("cluster-%d", i+1)), bin, i == 0, keep)
			if err != nil {
				stop()
			}
			ended <- err
		}()
	}
	var errs []error
	for range o.clusters {
		errs = append(errs, <-ended)
	}
	return errors.Join(errs...)
}

// attackCluster creates a cluster in dir and runs rounds of faults on it. It starts no new round after the context
// begin has ended. If first is true, it also reports which faults are unavailable, and first tests a link that is cut
// for a long time.
func attackCluster(ctx, begin context.Context, o options, sum *summary, dir, bin string, first bool, keep func() (string, error)) error {
	e, done, err := prepare(ctx, o, sum, dir, bin)
	if err != nil {
		return err
	}
	var use []*kind
	for _, k := range kinds() {
		if !o.wants(k.name) {
			continue
		}
		if k.needs != nil {
			if err := k.needs(e); err != nil {
				if first {
					sum.update(func() { sum.Skipped = append(sum.Skipped, fmt.Sprintf("%s: %v", k.name, err)) })
				}
				continue
			}
		}
		use = append(use, k)
	}
	err = e.rounds(begin, o, use, first)
	if v, ok := errors.AsType[*violation](err); ok && ctx.Err() == nil {
		sum.update(func() { sum.found = append(sum.found, v) })
		e.bundle(bin)
		e.c.Close()
		if to, kerr := keep(); kerr == nil {
			err = errors.Join(v, copyEvidence(filepath.Join(to, filepath.Base(dir)), dir))
		}
	} else if ctx.Err() != nil {
		err = nil // interrupted
	}
	return errors.Join(err, done())
}

// copyEvidence copies the directory of a stopped cluster. It first removes the sockets that killed brokers have left,
// because os.CopyFS cannot copy them.
func copyEvidence(to, dir string) error {
	err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type()&os.ModeSocket != 0 {
			return os.Remove(path)
		}
		return err
	})
	return errors.Join(err, os.CopyFS(to, os.DirFS(dir)))
}

func (e *environment) rounds(begin context.Context, o options, use []*kind, first bool) error {
	if len(use) == 0 {
		return nil
	}
	if err := e.c.Start(e.timeout(time.Minute)); err != nil {
		return err
	}
	return e.withoutLeaks(func() error { return e.runRounds(begin, o, use, first) })
}

func (e *environment) runRounds(begin context.Context, o options, use []*kind, first bool) error {
	if o.replay >= 0 {
		return e.run(newPlan(o.seed, o.replay, use), o.round)
	}
	if first && e.net != nil && o.wants("cut") {
		if err := e.flap(min(time.Minute, o.duration/20)); err != nil {
			return err
		}
		if err := e.deleteTopics(e.topic); err != nil { // No records are in flight any more.
			return err
		}
	}
	if first {
		fmt.Printf("== nemesis: %d kinds of faults, rounds of %v, %d clusters\n", len(use), o.round, o.clusters)
	}
	end, _ := begin.Deadline()
	for begin.Err() == nil {
		left := e.sum.below(o.each, use)
		if len(left) == 0 {
			return nil
		}
		var p plan
		e.sum.update(func() { p = newPlan(o.seed, e.sum.current().Rounds, left); e.sum.current().Rounds++ })
		if err := e.run(p, min(o.round, time.Until(end))); err != nil {
			if v, ok := errors.AsType[*violation](err); ok && len(left) < len(use) {
				v.only = names(left)
			}
			return err
		}
		e.sum.update(func() {
			fmt.Printf("%8s  %-60s %6d faults, %9d records checked\n", time.Since(e.sum.started).Round(time.Second), p, e.sum.total(), e.sum.Acked)
		})
	}
	return nil
}

// prepare creates a cluster in dir, with its network and its disks. done removes them.
func prepare(ctx context.Context, o options, sum *summary, dir, bin string) (e *environment, done func() error, err error) {
	e = &environment{ctx: ctx, sum: sum, dir: dir, clusters: o.clusters, shares: o.shares, delayed: map[int]bool{}, mayExit: map[int]bool{}}
	e.scraped, e.writers = map[int]processCounts{}, o.writers
	var undo []func() error
	done = func() error {
		var errs []error
		for _, f := range slices.Backward(undo) {
			errs = append(errs, f())
		}
		undo = nil
		return errors.Join(errs...)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, done())
		}
	}()
	if e.noNet = harness.NetworkUnavailable(); e.noNet == nil {
		if e.net, err = harness.NewNetwork(); err != nil {
			return nil, nil, err
		}
		undo = append(undo, func() error { e.net.Close(); return nil })
	}
	var env []string
	if o.clusters > 2 { // With more processes than cores, parallelism within a process only adds scheduling work.
		env = []string{"GOMAXPROCS=1", "GOGC=400"}
	}
	e.c, err = harness.New(harness.Options{
		Nodes: brokers, Dir: e.dir, Net: e.net, Binary: bin, Env: env,
		Set: []string{
			"log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=1000", "offsets.topic.num.partitions=1",
			"group.share.delivery.count.limit=10", "balsa.http.pprof.enable=true",
		},
	})
	if err != nil {
		return nil, nil, err
	}
	if o.disk == "plain" {
		e.noDisk = errors.New("-disk plain")
	}
	for _, n := range e.c.Nodes {
		if e.noDisk != nil {
			break
		}
		unmount, err := harness.SmallDisk(n.Dir, o.disk, 384)
		if err != nil {
			e.noDisk = err
			break
		}
		undo = append(undo, unmount)
	}
	undo = append(undo, func() error { e.c.Close(); return nil })
	return e, done, nil
}
