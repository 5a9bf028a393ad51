package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// lines is a range of line numbers, which begin at 1. It includes both ends.
type lines struct{ first, last int }

func (l lines) overlaps(other lines) bool { return l.first <= other.last && other.first <= l.last }

// hunkHeader captures the first line and the number of lines on the new side. Git omits a number that is 1.
var hunkHeader = regexp.MustCompile(`^@@ -\S+ \+(\d+)(?:,(\d+))? @@`)

// changedLines returns the lines of each file in the working tree that are not in a commit.
func changedLines(ctx context.Context, since string) (map[string][]lines, error) {
	// The options override the user's configuration. With the indicator, no added line looks like a file's header.
	diff, err := git(ctx, "-c", "core.quotePath=false", "diff", "--no-color", "--no-ext-diff", "--no-prefix",
		"--find-renames", "--ignore-cr-at-eol", "--unified=0", "--inter-hunk-context=0", "--output-indicator-new=>",
		since, "--")
	if err != nil {
		return nil, err
	}

	changes := map[string][]lines{}
	var file string
	for line := range strings.Lines(diff) {
		if name, ok := strings.CutPrefix(line, "+++ "); ok {
			file = strings.TrimRight(name, "\t\n")
			if unquoted, err := strconv.Unquote(file); err == nil {
				file = unquoted
			}
		} else if m := hunkHeader.FindStringSubmatch(line); m != nil && m[2] != "0" {
			first, _ := strconv.Atoi(m[1])
			count, _ := strconv.Atoi(cmp.Or(m[2], "1"))
			changes[file] = append(changes[file], lines{first, first + count - 1})
		}
	}

	// Every line of an untracked file is new.
	untracked, err := git(ctx, "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	for name := range strings.FieldsFuncSeq(untracked, func(r rune) bool { return r == 0 }) {
		changes[name] = []lines{{1, math.MaxInt}}
	}
	return changes, nil
}

func git(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Env = append(cmd.Environ(), "GIT_DIFF_OPTS=") // It would override --unified.
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, stderr.String())
	}
	return string(out), nil
}
