//go:build integration

package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// The whole walk, shorter. It ends well, tells its figures, and leaves neither a process nor a folder behind.
func TestDemo(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	var out bytes.Buffer
	if err := run(ctx, &out, 500*time.Millisecond); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	_, summary, ok := strings.Cut(out.String(), ", on one machine:")
	if !ok {
		t.Fatalf("no summary\n%s", out.String())
	}
	for _, figure := range []string{
		`kill -9: longest pause of any partition's writes +\d+ ms\n`, `acknowledged by the remaining two brokers +[1-9]\d*\n`,
		`rebalance under load +[\d.]+ s\n`, `records acknowledged in total +[1-9]\d+\n`, `lost, duplicated or out of order +0\n`,
	} {
		if !regexp.MustCompile(figure).MatchString(summary) {
			t.Errorf("no %s in\n%s", figure, summary)
		}
	}
	leavesNothing(t)
}

// Interrupted in the middle, it ends its brokers too.
func TestInterrupted(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	out := &interrupting{at: "kill -9", cancel: cancel}
	if err := run(ctx, out, 100*time.Millisecond); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Fatalf("%v\n%s", err, out.String())
	}
	leavesNothing(t)
}

// interrupting cancels as soon as a text is printed.
type interrupting struct {
	bytes.Buffer
	at     string
	cancel func()
}

func (i *interrupting) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(i.at)) {
		i.cancel()
	}
	return i.Buffer.Write(b)
}

func leavesNothing(t *testing.T) {
	t.Helper()
	left, err := filepath.Glob(filepath.Join(os.TempDir(), "balsa-demo-*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %q %v", left, err)
	}
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil || len(lines) == 0 {
		t.Logf("no /proc here: processes are not looked for")
	}
	for _, name := range lines {
		line, err := os.ReadFile(name)
		if err == nil && bytes.Contains(line, []byte(os.TempDir())) {
			t.Errorf("still runs: %q", bytes.ReplaceAll(line, []byte{0}, []byte{' '}))
		}
	}
}
