//go:build integration

package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestMain(m *testing.M) {
	if _, err := harness.Build(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites builds the programs that other tests run. It is not parallel, so no compiler runs beside them.
func TestPrerequisites(t *testing.T) {
	for _, example := range []string{"share", "queues", "patterns"} {
		dir := filepath.Join("..", "examples", "go", example)
		if out, err := exec.CommandContext(t.Context(), "go", "-C", dir, "list", "-export").CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", dir, err, out)
		}
	}
	buildForOutcomes(t)
	for _, commit := range []string{oldest, harness.LatestBaseline, beforeWalls} {
		harness.BuildForTest(t, commit)
	}
}

// rounds is how often a fault is injected: $BALSA_ROUNDS, else the short slice of CI.
func rounds(short int) int {
	if n, err := strconv.Atoi(os.Getenv("BALSA_ROUNDS")); err == nil && n > 0 {
		return n
	}
	return short
}

// seed draws what a test leaves to chance: $BALSA_SEED, else another one each time. The log names it.
func seed(t *testing.T) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	if err != nil {
		n = rand.Uint64N(1_000_000)
	}
	t.Logf("BALSA_SEED=%d", n)
	return n
}

// deadline ends what hangs. It is two minutes away at least: the machine may be busy with other tests.
func deadline(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), max(d, 2*time.Minute))
	t.Cleanup(cancel)
	return ctx
}

// until repeats f until it returns nil. It fails the test if that takes minutes.
func until(t *testing.T, what string, f func(ctx context.Context) error) {
	t.Helper()
	ctx := deadline(t, 2*time.Minute)
	testkit.Must(t, harness.Until(ctx, 100*time.Millisecond, what, func() error { return f(ctx) }))
}
