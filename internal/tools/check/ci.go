package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"
)

// The two runs of CI, whose names take the place of a suite's name.
const (
	everything = "all"    // every job
	change     = "change" // the jobs that a change can affect, and then others in rotation
)

// reserve is the end of the time limit, in which no step should run any more.
const reserve = time.Minute

// After these times, a run for a change starts no job that only repeats other tests, and then no job other than those
// that always run. Only a run of nearly everything reaches them. The next run makes up for these jobs.
const (
	repeatLimit = time.Hour
	changeLimit = 70 * time.Minute
)

// ciOptions has the flags that apply only to the runs of CI.
type ciOptions struct {
	base        string        // a commit that is known to pass; empty for the latest one in the history
	within      time.Duration // the time after which the rotation must have ended
	part        string        // "I/N" for one of N parts of everything, or empty
	list        bool          // print the selection, and run nothing
	historyFile string
}

// runCI runs everything, or what a change needs. It returns whether all jobs that ran have passed.
func (e *execution) runCI(ctx context.Context, kind string, o ciOptions) (ok bool, err error) {
	all, err := ciJobs(ctx, e.suites)
	if err != nil {
		return false, err
	}
	commit := cleanCommit(ctx)
	past := readHistory(o.historyFile)

	// Choose the jobs that must run.
	var required []job
	if kind == change {
		required, err = e.selectForChange(ctx, all, o.base, past.Passed)
		required = past.withOwed(required, all)
	} else {
		required, err = partOfAll(all, o.part)
	}
	if err != nil {
		return false, err
	}
	fmt.Fprintf(e.out, "Selected:\n%s", describe(withoutParts(required), all))
	if o.list {
		return true, nil
	}
	passed := e.execute(ctx, required, func(s *step) bool {
		return kind == everything || s.limit == 0 || time.Since(e.began) < s.limit
	})
	late := e.deferred(required)

	// Spend the remaining time on the other jobs. After a failure, the result matters more.
	if kind == change {
		deferred := without(all, required)
		if passed {
			deadline := e.began.Add(o.within - reserve)
			deferred = e.rotate(ctx, deferred, rotation{past, deadline, runtime.GOMAXPROCS(0), e.seed})
		}
		deferred = append(deferred, late...)
		fmt.Fprintf(e.out, "\nDeferred to later runs and to `.ci/run all`:\n%s", describe(deferred, all))
	}
	ok = e.report()

	// The commit becomes a base only if this run has covered all work since another base, and the files have not
	// changed meanwhile. Another run may have written the history since it was read.
	latest := readHistory(o.historyFile)
	latest.addSteps(e.steps)
	latest.owe(late)
	complete := len(required) == len(all) || (kind == change && o.base == "")
	switch {
	case commit == "" || ctx.Err() != nil || commit != cleanCommit(ctx):
	case !ok:
		latest.removeCommit(commit)
	case complete:
		latest.addCommit(commit)
	}
	if err := latest.write(o.historyFile); err != nil {
		fmt.Fprintln(os.Stderr, "check: the history is not saved:", err)
	}
	return ok, nil
}

func ciJobs(ctx context.Context, all []suite) ([]job, error) {
	var names []string
	for _, s := range all {
		if !s.onRequest {
			names = append(names, s.name)
		}
	}
	return listJobs(ctx, all, names)
}

// selectForChange returns the jobs that the work since a base can affect, and prints how it has chosen them. When in
// doubt, it returns all jobs.
func (e *execution) selectForChange(ctx context.Context, all []job, named string, passed []string) ([]job, error) {
	base, err := findBase(ctx, named, passed)
	if err != nil {
		fmt.Fprintf(e.out, "Everything is selected, because the change has no base: %v\n", err)
		return all, nil
	}
	changed, err := changedFiles(ctx, base)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(e.out, "Files changed since %.8s: %d\n", base, len(changed))

	files, err := gitFiles(ctx, "ls-files", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	graph, err := readImports(os.DirFS("."), files)
	if err != nil {
		return nil, err
	}
	jobs, unknown := affected(graph, all, changed)
	if unknown != "" {
		fmt.Fprintf(e.out, "Everything is selected, because %q may affect any test.\n", unknown)
	}
	return jobs, nil
}

// partOfAll deals the suites out to N parts, and returns the jobs of part I. The part is written as I/N.
func partOfAll(all []job, part string) ([]job, error) {
	if part == "" {
		return all, nil
	}
	all = withoutParts(all)
	names := suiteNames(all)

	var i, n int
	if _, err := fmt.Sscanf(part+"\n", "%d/%d\n", &i, &n); err != nil || i < 1 || i > n || n > len(names) {
		return nil, fmt.Errorf("the part %q is invalid; write 2/4 for the second of four parts", part)
	}
	return slices.DeleteFunc(all, func(j job) bool {
		return slices.Index(names, j.suite.name)%n != i-1
	}), nil
}

// rotate runs as many of the jobs as fit, and returns the others.
func (e *execution) rotate(ctx context.Context, jobs []job, r rotation) (deferred []job) {
	left := r.run(jobs, func(round []job) bool {
		fmt.Fprintf(e.out, "In rotation: %d jobs of %v\n", len(round), suiteNames(round))
		return e.execute(ctx, round, r.mayStart)
	})

	late := e.deferred(jobs)
	return slices.DeleteFunc(slices.Clone(jobs), func(j job) bool {
		return !slices.Contains(left, j) && !slices.Contains(late, j)
	})
}

// deferred returns those of the jobs that were planned, but did not start for lack of time.
func (e *execution) deferred(jobs []job) []job {
	late := map[string]bool{}
	for _, s := range e.steps {
		late[s.String()] = errors.Is(s.err, errDeferred)
	}
	return slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return !late[j.String()] })
}
