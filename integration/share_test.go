//go:build integration

package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestShareGroupUnderKills loses brokers in three ways, and then all of them at once, while records are written and a share group works on
// them. The segments are small, so brokers come back from checkpoints.
func TestShareGroupUnderKills(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{"offsets.topic.num.partitions=3"}})
	ctx := deadline(t, 10*time.Minute)
	testkit.Must(t, c.CreateTopic(ctx, "jobs", harness.SharePartitions, 3, map[string]*string{"segment.bytes": new("1048576")}))
	load, err := c.StartShareLoad(ctx, "jobs", 10*time.Millisecond, seed(t))
	testkit.Must(t, err)
	defer load.Stop()
	testkit.Must(t, load.WaitProgress(ctx, 300))
	for round := range rounds(1) {
		for i, fault := range []func(*harness.Node) error{
			func(n *harness.Node) error { return errors.Join(n.Kill(), n.Start()) },
			func(n *harness.Node) error { return errors.Join(n.Stop(), n.Start()) },
			func(n *harness.Node) error {
				err := n.Pause()
				time.Sleep(3 * time.Second) // long enough for the others to choose new leaders
				return errors.Join(err, n.Resume())
			},
			func(n *harness.Node) error { return errors.Join(n.Kill(), n.Start()) },
			func(*harness.Node) error {
				return errors.Join(c.Nodes[0].Kill(), c.Nodes[1].Kill(), c.Nodes[2].Kill(), c.Nodes[0].Start(), c.Nodes[1].Start(), c.Nodes[2].Start())
			},
		} {
			leader, err := c.Leader(ctx, "jobs", int32((round+i)%harness.SharePartitions))
			testkit.Must(t, err)
			testkit.Must(t, fault(c.Node(leader)))
			testkit.Must(t, c.WaitReady(ctx))
			testkit.Must(t, load.WaitProgress(ctx, 300))
		}
	}
	written, err := load.Finish(ctx)
	testkit.Must(t, err)
	t.Logf("%d records", written)
}
