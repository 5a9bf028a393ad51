package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
)

const slowestTests = 20

// printStep prints the result of a step that has just ended.
func printStep(w io.Writer, s *step, since time.Duration, verbose bool) {
	if errors.Is(s.err, errNotRun) || errors.Is(s.err, errDeferred) {
		return
	}
	verdict := "ok"
	if s.err != nil {
		verdict = failed
	}
	fmt.Fprintf(w, "%5.0fs  %-4s  %-50s %6.1fs %6.1fs CPU\n",
		since.Seconds(), verdict, s, s.elapsed().Seconds(), s.cpu.Seconds())
	switch {
	case verbose:
		text, _ := os.ReadFile(s.log)
		fmt.Fprint(w, strings.ReplaceAll(string(text), mark, ""))
	case s.err != nil:
		printFailure(w, s, 100)
	}
}

// printFailure prints the output of the failed tests of a step, and of the step itself, each with at most limit lines.
func printFailure(w io.Writer, s *step, limit int) {
	for _, t := range s.output.failures() {
		fmt.Fprintf(w, "--- %s: %s\n", cmp.Or(t.verdict, "DID NOT END"), t.name)
		printEnds(w, t.lines, limit)
	}
	printEnds(w, s.output.lines, limit)
}

// printEnds prints the first and the last lines.
func printEnds(w io.Writer, lines []string, limit int) {
	if more := len(lines) - limit; more > 0 {
		gap := []string{fmt.Sprintf("    [%d more lines]", more)}
		lines = slices.Concat(lines[:limit/2], gap, lines[limit/2+more:])
	}
	for _, line := range lines {
		fmt.Fprintf(w, "%.500s\n", line)
	}
}

// report prints the summary of a run, and returns whether all steps passed. If strict is set, an unexpected skip
// counts as a failure.
func report(w io.Writer, steps []*step, elapsed time.Duration, strict bool) bool {
	printSkipped(w, "Skipped tests", skips(steps))
	printRepeated(w, steps)
	printSlowest(w, steps)
	printTimes(w, steps, elapsed)
	count := map[string]int{}
	notRun := 0
	for _, s := range steps {
		for _, t := range s.output.tests {
			if t.verdict != failed {
				count[t.verdict]++
			}
		}
		switch {
		case errors.Is(s.err, errDeferred):
		case errors.Is(s.err, errNotRun):
			notRun++
		case s.err != nil:
			fmt.Fprintf(w, "\nFAILED: %s: %v (complete output: %s)\n", s, s.err, s.log)
			printFailure(w, s, 20)
			for _, name := range failedTests(s) {
				fmt.Fprintf(w, "Reproduce with: %s\n", s.again(name))
				count[failed]++
			}
		case s.name == "": // A command counts as one test.
			count[passed]++
		}
	}
	if strict {
		unexpected := slices.DeleteFunc(skips(steps), expectedSkip.MatchString)
		printSkipped(w, "FAILED: skips that internal/tools/check/skips.go does not expect", unexpected)
		count[failed] += len(unexpected)
		count[skipped] -= len(unexpected)
	}
	if notRun > 0 {
		fmt.Fprintf(w, "\n%d steps did not run, because of a failure or an interrupt.\n", notRun)
	}
	fmt.Fprintf(w, "\n%d passed, %d failed, %d skipped\n", count[passed], count[failed], count[skipped])
	return count[failed] == 0 && notRun == 0
}

// failedTests returns the top-level tests that made a step fail, or an empty name if it failed outside its tests.
func failedTests(s *step) (names []string) {
	for _, t := range s.output.failures() {
		if name, _, _ := strings.Cut(t.name, "/"); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if names == nil {
		return []string{""}
	}
	return names
}

// printRepeated lists the tests that the suite of a client library has run again.
func printRepeated(w io.Writer, steps []*step) {
	for _, s := range steps {
		for _, line := range s.output.lines {
			if tests, ok := strings.CutPrefix(line, "repeated: "); ok {
				fmt.Fprintf(w, "\nRepeated in %s: %s\n", s, tests)
			}
		}
	}
}

func printSlowest(w io.Writer, steps []*step) {
	var all []test
	for _, s := range steps {
		for _, t := range s.output.tests {
			if t.elapsed >= time.Second {
				all = append(all, test{name: fmt.Sprint(s, " ", t.name), elapsed: t.elapsed})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b test) int { return cmp.Compare(b.elapsed, a.elapsed) })
	if len(all) > 0 {
		fmt.Fprintln(w, "\nSlowest tests:")
	}
	for _, t := range all[:min(len(all), slowestTests)] {
		fmt.Fprintf(w, "  %6.1fs  %s\n", t.elapsed.Seconds(), t.name)
	}
}

// printTimes prints the time of each suite, from the start of its first step to the end of its last. Suites overlap.
func printTimes(w io.Writer, steps []*step, elapsed time.Duration) {
	var names []string
	rows := map[string][]*step{}
	for _, s := range steps {
		if s.began.IsZero() {
			continue
		}
		name := s.suite
		if s.lane == compiling && s.name != "" {
			name += " (preparation)"
		}
		if rows[name] == nil {
			names = append(names, name)
		}
		rows[name] = append(rows[name], s)
	}
	const format = "  %-32s %7.0fs %7.0fs\n"
	fmt.Fprintf(w, "\n%-34s %8s %8s\n", "Times:", "elapsed", "CPU")
	var total time.Duration
	for _, name := range names {
		first := slices.MinFunc(rows[name], func(a, b *step) int { return a.began.Compare(b.began) })
		last := slices.MaxFunc(rows[name], func(a, b *step) int { return a.ended.Compare(b.ended) })
		var cpu time.Duration
		for _, s := range rows[name] {
			cpu += s.cpu
		}
		total += cpu
		fmt.Fprintf(w, format, name, last.ended.Sub(first.began).Seconds(), cpu.Seconds())
	}
	fmt.Fprintf(w, format, "all", elapsed.Seconds(), total.Seconds())
}
