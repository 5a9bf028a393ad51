package humanize

import (
	"os/exec"
	"strings"
	"testing"
)

// A shell parses every quoted word back to the original text.
func TestShellReadsWhatWasQuoted(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("bash is missing")
	}
	all := []string{"orders", "", "a b", "it's", "$(echo no)", "`echo no`", "*", "~", "a;b", "#", "=x", "line\nbreak'\\!", "\x1b[2J1", "\xff", "ü\u202e", `"\"`}
	line := []string{`printf '%s\0'`}
	for _, s := range all {
		if line = append(line, Shell(s)); hidden(Shell(s)) {
			t.Errorf("%q has control characters", Shell(s))
		}
	}
	out, err := exec.CommandContext(t.Context(), bash, "-c", strings.Join(line, " ")).Output()
	if want := strings.Join(all, "\x00") + "\x00"; err != nil || string(out) != want {
		t.Errorf("%q, %v; want %q", out, err, want)
	}
}

func TestOperandsWithADashAreNoFlags(t *testing.T) {
	complete := func(s string) string { return "balsa " + s + " --brokers b" }
	for name, want := range map[string]string{
		"a b":       "balsa group lag 'a b' --watch --brokers b",
		"--execute": "balsa group lag --watch --brokers b -- --execute",
	} {
		if got := Command(complete, "group lag", []string{name}, "--watch"); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestPluralEndings(t *testing.T) {
	for noun, want := range map[string]string{"entry": "entries", "day": "days", "batch": "batches", "epoch": "epochs"} {
		if got := Plural(1, noun) + ", " + Plural(2, noun); got != "1 "+noun+", 2 "+want {
			t.Error(got)
		}
	}
}
