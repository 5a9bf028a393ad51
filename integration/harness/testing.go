package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// NewForTest prepares a cluster without starting it. The cluster is closed when the test ends, before any cleanup that
// prepare registers. If o.Dir is empty, the cluster uses a temporary directory.
//
// A failed test prints the end of each broker's log. If $BALSA_LOGS names a directory, every test saves its logs there.
func NewForTest(t testing.TB, o Options, prepare ...func(*Cluster)) *Cluster {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	c, err := New(o)
	testkit.Must(t, err)
	for _, f := range prepare {
		if f != nil {
			f(c)
		}
	}
	t.Cleanup(func() {
		c.Close()
		for _, n := range c.Nodes {
			if dir := os.Getenv("BALSA_LOGS"); dir != "" {
				log, _ := os.ReadFile(n.Log)
				_ = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d.log", filepath.Base(t.Name()), n.ID)), log, 0o644)
			}
			if t.Failed() {
				t.Logf("--- broker %d\n%s", n.ID, n.Tail(8000))
			}
		}
	})
	return c
}

// StartForTest is like NewForTest, but also starts the brokers and waits until they are ready.
func StartForTest(t testing.TB, o Options, prepare ...func(*Cluster)) *Cluster {
	t.Helper()
	c := NewForTest(t, o, prepare...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	testkit.Must(t, c.Start(ctx))
	return c
}

// oldBuilds keeps parallel tests from building the same commit at once.
var oldBuilds sync.Mutex

// BuildForTest returns the binary of a commit or tag, or the one at an absolute path. It skips the test if the
// repository lacks the commit.
func BuildForTest(t testing.TB, commit string) string {
	t.Helper()
	if filepath.IsAbs(commit) {
		return commit
	}
	oldBuilds.Lock()
	defer oldBuilds.Unlock()
	bin, err := BuildCommit(t.Context(), commit)
	if errors.Is(err, ErrNoCommit) {
		t.Skipf("needs the history of the repository (git fetch --unshallow): %v", err)
	}
	testkit.Must(t, err)
	return bin
}

// FromEach runs a parallel subtest with the binary of each commit.
func FromEach(t *testing.T, commits []string, test func(t *testing.T, binary string)) {
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			binary := BuildForTest(t, commit)
			t.Parallel()
			test(t, binary)
		})
	}
}

// UpgradeForTest stops all the given brokers, starts them with the binary under test, and waits until they are ready.
func UpgradeForTest(t testing.TB, nodes ...*Node) {
	t.Helper()
	binary, err := Build()
	testkit.Must(t, err)
	for _, n := range nodes {
		testkit.Must(t, n.Stop())
	}
	for _, n := range nodes {
		n.Binary = binary
		testkit.Must(t, n.Start())
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, n := range nodes {
		testkit.Must(t, n.WaitReady(ctx))
	}
}

// UpgradeSteps returns the groups of brokers that are upgraded together. Only the latest baseline can run beside this
// version, so the brokers of an older one form a single group.
func (c *Cluster) UpgradeSteps(t testing.TB) [][]*Node {
	t.Helper()
	if c.o.Binary != BuildForTest(t, LatestBaseline) {
		return [][]*Node{c.Nodes}
	}
	return slices.Collect(slices.Chunk(c.Nodes, 1))
}

// ConfineForTest limits the broker's memory with a control group if useGroup is set and the test may create one, and
// otherwise with --memory-limit.
func (n *Node) ConfineForTest(t testing.TB, limitBytes int, useGroup bool) {
	t.Helper()
	if !useGroup {
		n.LimitMemory(limitBytes)
	} else if !n.Confine(limitBytes) {
		t.Logf("broker %d has no control group, and runs with --memory-limit", n.ID)
	}
}

// CheckPeakForTest fails the test if the broker has ended, or if its resident memory has ever exceeded the limit.
func (n *Node) CheckPeakForTest(t testing.TB, limitBytes int) {
	t.Helper()
	peak, err := n.PeakResidentBytes()
	testkit.Must(t, err)
	t.Logf("broker %d: at most %d MiB were resident", n.ID, peak>>20)
	if peak > limitBytes {
		t.Errorf("broker %d has exceeded its limit of %d MiB", n.ID, limitBytes>>20)
	}
}
