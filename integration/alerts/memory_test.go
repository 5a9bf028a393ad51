package alerts

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Delayed messages pile up on a small broker. It then restarts with too little memory for them.
func TestMemoryFills(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 1}, func(c *harness.Cluster) {
		c.Nodes[0].Wrap = []string{"env", "GOMEMLIMIT=48MiB"}
	})
	n := c.Nodes[0]
	binary, err := harness.Build()
	testkit.Must(t, err)
	balsa := func(input string, args ...string) {
		cmd := exec.CommandContext(t.Context(), binary, append(args, "--brokers", n.KafkaAddr)...)
		cmd.Stdin = strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("balsa %s ended with %v: %s", args, err, out)
		}
	}

	// The alert fires although no message was refused.
	balsa("", "queue", "declare", "jobs")
	balsa(strings.Repeat("x\n", 150_000), "publish", "--queue", "jobs", "--delay", "24h")
	w := watch(t, c)
	w.expect(nil, "BalsaLedgersNearlyFull")

	testkit.Must(t, n.Stop())
	n.Wrap = []string{"env", "GOMEMLIMIT=6MiB"}
	testkit.Must(t, n.Start())
	testkit.Must(t, n.WaitReady(t.Context()))
	w.expect(nil, "BalsaMemoryExhausted")
}
