package main

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// The verdicts of a test, as package testing prints them. A test has none if its process ended first.
const (
	passed  = "PASS"
	failed  = "FAIL"
	skipped = "SKIP"
)

// A test is a test or subtest that a step has started.
type test struct {
	name    string
	verdict string
	paused  bool // it waits for its turn among the parallel tests
	elapsed time.Duration
	lines   []string // what it printed; dropped if it passed
}

// output is the parsed output of a step.
type output struct {
	tests []*test
	lines []string // the lines that belong to no test
}

// With -test.v=test2json, package testing starts each of its own lines with the byte mark.
const mark = "\x16"

var (
	eventLine   = regexp.MustCompile(`^=== (RUN|PAUSE|CONT|NAME) *(\S*)`)
	verdictLine = regexp.MustCompile(`^ *--- (PASS|FAIL|SKIP): (\S+) \((\S+)\)`)
	// skipLine is how a program, or a test that continues, reports what it has left out.
	skipLine  = regexp.MustCompile(`^ *(?:\S+\.go:\d+: )?(?:SKIP|skipped|Skipped on this machine): (.*)`)
	crashLine = regexp.MustCompile(`^(panic|fatal error): `)
)

func parse(text string) (o output) {
	byName := map[string]*test{}
	var current *test
	for line := range strings.Lines(text) {
		printed, control, marked := strings.Cut(strings.TrimRight(line, "\r\n"), mark)
		if crashLine.MatchString(printed) {
			current = nil // Any goroutine may have crashed.
		}
		switch {
		case marked && printed == "":
		case skipLine.MatchString(printed):
			o.tests = append(o.tests, &test{name: skipLine.FindStringSubmatch(printed)[1], verdict: skipped})
		case current != nil:
			current.lines = append(current.lines, printed)
		default:
			o.lines = append(o.lines, printed)
		}
		if !marked {
			continue
		}
		current = nil
		if m := eventLine.FindStringSubmatch(control); m != nil {
			if m[1] == "RUN" {
				byName[m[2]] = &test{name: m[2]}
				o.tests = append(o.tests, byName[m[2]])
			}
			if current = byName[m[2]]; current != nil {
				current.paused = m[1] == "PAUSE"
			}
		} else if m := verdictLine.FindStringSubmatch(control); m != nil && byName[m[2]] != nil {
			t := byName[m[2]]
			t.verdict = m[1]
			t.elapsed, _ = time.ParseDuration(m[3])
			if t.verdict == passed {
				t.lines = nil
			}
		}
	}
	return o
}

// failures returns the tests that failed, and those that were running when the process ended.
func (o output) failures() []*test {
	return slices.DeleteFunc(slices.Clone(o.tests), func(t *test) bool {
		return t.verdict == passed || t.verdict == skipped || (t.verdict == "" && t.paused)
	})
}
