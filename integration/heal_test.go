//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// One of four brokers is lost for good under load. The load fails on any error that its clients do not retry.
func TestClusterHealsWithoutACommand(t *testing.T) {
	t.Parallel()
	const partitions = 8
	c := harness.StartForTest(t, harness.Options{Nodes: 4, Set: []string{"balsa.heal.delay.ms=1000"}})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "orders", partitions, 3, nil))
	load, err := c.StartLoad("orders", partitions, harness.LoadOptions{Readers: 1, Pace: 2 * time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))

	lost := c.Nodes[seed(t)%4]
	testkit.Must(t, lost.Kill())
	client, err := c.Client()
	testkit.Must(t, err)
	defer client.Close()
	until(t, "all partitions have three replicas in sync", func(ctx context.Context) error {
		topics, err := kadm.NewClient(client).ListTopicsWithInternal(ctx)
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.Replicas) != 3 || len(p.ISR) != 3 || slices.Contains(p.Replicas, int32(lost.ID)) {
				err = fmt.Errorf("%s:%d has the replicas %v, of which %v are in sync",
					p.Topic, p.Partition, p.Replicas, p.ISR)
			}
		})
		return err
	})

	testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))
	_, err = load.Finish(deadline(t, 3*time.Minute))
	testkit.Must(t, err)
}

// The simulation tests the rule. This test adds that the process restarts by itself.
func TestBrokerOnAnOlderCopyIsRebuilt(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	victim := c.Nodes[2]
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "orders", 2, 3, nil))
	load, err := c.StartLoad("orders", 2, harness.LoadOptions{Readers: 1, Pace: 2 * time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))

	testkit.Must(t, victim.Stop())
	old := t.TempDir()
	testkit.Must(t, os.CopyFS(old, os.DirFS(victim.Dir)))
	copied, err := datadir.ReadHistory(vfs.OS(), old)
	testkit.Must(t, err)
	testkit.Must(t, victim.Start())
	testkit.Must(t, c.WaitReady(deadline(t, time.Minute)))
	for _, witness := range c.Nodes[:2] {
		testkit.Until(t, "the other brokers have seen the next run", func() bool {
			h, err := datadir.ReadHistory(vfs.OS(), witness.Dir)
			isLater := func(s datadir.Sighting) bool { return copied.Lacks(s.Mark) }
			return err == nil && slices.ContainsFunc(h.Of(int32(victim.ID)), isLater)
		})
	}

	testkit.Must(t, victim.Kill())
	testkit.Must(t, victim.Wipe())
	testkit.Must(t, os.CopyFS(victim.Dir, os.DirFS(old)))
	testkit.Must(t, victim.Start())
	testkit.Until(t, "the broker gives up its votes", func() bool { return victim.Printed("gives up its votes") })
	until(t, "the cluster is healthy", func(ctx context.Context) error {
		return says(ctx, c, "All is well", "cluster", "status", "--check")
	})
	verifyHistory(t, c, load)
}
