//go:build integration

package integration

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A step of README's tour: a command, and what the page says that it prints ("" when it says nothing).
type tourStep struct{ command, prints string }

// tour reads README's tour of a single broker.
func tour(t *testing.T) (steps []tourStep) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "README.md"))
	testkit.Must(t, err)
	_, section, ok := strings.Cut(string(text), "\n## Tour\n")
	section, _, ok2 := strings.Cut(section, "\n## ")
	if !ok || !ok2 {
		t.Fatal("README.md has no such section")
	}
	for line := range strings.Lines(section) {
		code, ok := strings.CutPrefix(line, "    ")
		switch command, isCommand := strings.CutPrefix(code, "$ "); {
		case !ok: // text
		case isCommand:
			command, _, _ = strings.Cut(command, "  #")
			steps = append(steps, tourStep{command: strings.TrimSpace(command)})
		default:
			steps[len(steps)-1].prints += code
		}
	}
	if len(steps) < 8 {
		t.Fatalf("only %d commands", len(steps))
	}
	return steps
}

// README's tour, command by command as it stands there: each succeeds and prints what the page says.
func TestTour(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 1})
	bin, err := harness.Build()
	testkit.Must(t, err)
	path := t.TempDir()
	bin, err = filepath.Abs(bin)
	testkit.Must(t, err)
	testkit.Must(t, os.Symlink(bin, filepath.Join(path, "balsa")))
	checked := 0
	for _, step := range tour(t) {
		if strings.Contains(step.command, "kcat") {
			if _, err := exec.LookPath("kcat"); err != nil {
				t.Logf("kcat is not here; left out, with what follows: %s", step.command)
				break
			}
		}
		if strings.HasPrefix(step.command, "export ") {
			continue
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", strings.ReplaceAll(step.command, "127.0.0.1:9092", c.Nodes[0].KafkaAddr))
		cmd.Env = append(os.Environ(), "PATH="+path+":"+os.Getenv("PATH"), "BALSA_BROKERS="+c.Nodes[0].KafkaAddr)
		out, err := cmd.CombinedOutput()
		cancel()
		if err != nil {
			t.Fatalf("$ %s\n%s\n%v", step.command, out, err)
		}
		out = out[bytes.LastIndexByte(out, '\r')+1:] // behind progress that was wiped
		if got := string(bytes.TrimRight(out, "\n")); step.prints != "" && got != strings.TrimRight(step.prints, "\n") {
			t.Errorf("$ %s\nprints\n%s\nREADME.md says\n%s", step.command, got, step.prints)
		}
		if step.prints != "" {
			checked++
		}
	}
	if checked < 6 {
		t.Errorf("only %d commands with what they print", checked)
	}
}
