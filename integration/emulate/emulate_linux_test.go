package emulate

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// delay is far longer than an undelayed sync or round trip. Tests check only that operations take at least this long.
const delay = 50 * time.Millisecond

// available skips the test if this machine cannot emulate a condition, and fails it for any other error.
func available(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, ErrUnavailable) || errors.Is(err, harness.ErrNoIsolation) {
		t.Skip(err)
	}
	testkit.Must(t, err)
}

// isolated runs a test in a child process with its own network namespace and further environment variables.
func isolated(t *testing.T, test func(), env ...string) {
	if harness.Isolated() {
		test()
		return
	}

	cmd, err := harness.Isolate(t.Context(), "-test.v", "-test.timeout=3m", "-test.run=^"+t.Name()+"$")
	available(t, err)
	cmd.Env = append(cmd.Env, env...)
	cmd.Stdout, cmd.Stderr = nil, nil
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the test failed in its namespace: %v\n%s", err, out)
	}
	if !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Skipf("the test did not run in its namespace: %q", out)
	}
}

// takesAtLeast fails the test if an operation fails or returns too early.
func takesAtLeast(t *testing.T, least time.Duration, what string, operation func() error) {
	t.Helper()
	began := time.Now()
	if err := operation(); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	if took := time.Since(began); took < least {
		t.Errorf("%s took %v, want at least %v", what, took, least)
	}
}
