package commandtest

import (
	"regexp"
	"strings"
	"testing"
)

// ellipsis stands for output that varies or is left out: for any lines if it is alone on its line, and otherwise for
// any part of the line.
const ellipsis = "..."

// matches reports whether a command's output is what the page shows.
func matches(shown, got string) bool {
	var pattern strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(shown), "\n") {
		if line == ellipsis {
			pattern.WriteString(`(?:.*\n)*`)
			continue
		}
		pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), regexp.QuoteMeta(ellipsis), ".*") + `\n`)
	}
	return regexp.MustCompile(`\A` + pattern.String() + `\z`).MatchString(strings.TrimSpace(got) + "\n")
}

func TestMatches(t *testing.T) {
	for _, c := range []struct {
		shown, got string
		want       bool
	}{
		{"a\nb\n", "a\nb\n", true},
		{"a\n", "a\nb\n", false},
		{"a.c\n", "abc\n", false},
		{"a ... c\n", "a b c\n", true},
		{"a ...\n", "a b\nc\n", false},
		{"...\nlag: 1\n...\n", "x\ny\nlag: 1\n", true},
		{"...\nlag: 1\n...\n", "x\nlag: 12\n", false},
	} {
		if got := matches(c.shown, c.got); got != c.want {
			t.Errorf("matches(%q, %q) = %v, want %v", c.shown, c.got, got, c.want)
		}
	}
}
