package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"
)

// expectedSkip matches the skips that happen even on a machine with every tool, in the form "SUITE PACKAGE TEST: REASON".
var expectedSkip = regexp.MustCompile(strings.Join([]string{
	// These suites use -short. The suite test-all has the same tests, and reveals what the machine lacks.
	`^(test|race|race-all) `,
	// The suites of client libraries leave out tests for reasons of their own, and fail if they cannot start.
	`^(amqp091|kgo|kgo-share|rabbit-hole|rabbitmq-amqp|watermill|watermill-amqp) `,
	// These tests run only on request.
	` Test(Make|MakeBackup|Storm|GivenBucket|PictureOfTheReadme): `,
	`: a sample; BALSA_CRASH=1 for all$`,
	// Current distributions have only cgroup v2.
	`: pods need Linux with cgroup v1$`,
	// These depend on chance.
	` overlaps with another object$`,
	`: another process has the port`,
}, "|"))

// skips describes each skipped test in one line.
func skips(steps []*step) (lines []string) {
	for _, s := range steps {
		for _, t := range s.output.tests {
			if t.verdict != skipped {
				continue
			}
			line := fmt.Sprint(s, " ", t.name)
			if len(t.lines) > 0 {
				line += ": " + strings.TrimSpace(t.lines[len(t.lines)-1])
			}
			lines = append(lines, line)
		}
	}
	return lines
}

// printSkipped prints lines under a heading, or nothing if there are none.
func printSkipped(w io.Writer, heading string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(w, "\n%s:\n", heading)
	}
	for _, line := range lines {
		fmt.Fprintf(w, "  %.240s\n", line)
	}
}
