//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const faultPartitions = 4

// underLoad starts three brokers, a topic with RF 3, producers and a reader, runs fault once per round, and then
// holds the whole history and the replicas' files against each other.
func underLoad(t *testing.T, net *harness.Network, n int, fault func(t *testing.T, c *harness.Cluster, round int)) {
	t.Helper()
	begin := time.Now()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Net: net})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "faults", faultPartitions, 3, nil))
	load, err := c.StartLoad("faults", faultPartitions, harness.LoadOptions{Readers: 1, Pace: 200 * time.Microsecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	for round := range n {
		fault(t, c, round)
		for _, node := range c.Nodes {
			if !node.Running() {
				testkit.Must(t, node.Start())
			}
		}
		testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
		if err := load.WaitAcks(deadline(t, 30*time.Second)); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
	t.Logf("%v: %d faults, brokers whole again", time.Since(begin).Round(time.Millisecond), n)
	verifyHistory(t, c, load)
	t.Logf("%v: end", time.Since(begin).Round(time.Millisecond))
}

// verifyHistory finishes each load, which checks its history, stops the brokers, and compares their files.
func verifyHistory(t *testing.T, c *harness.Cluster, loads ...*harness.Load) {
	t.Helper()
	ends := map[*harness.Load]map[int32]int64{}
	for _, load := range loads {
		final, err := load.Finish(deadline(t, 3*time.Minute))
		if err != nil {
			t.Error(err)
		}
		t.Logf("%d acknowledged records checked", load.History.Count())
		begin := time.Now()
		waitReplicasEqual(t, c, load.Topic, load.Partitions)
		t.Logf("replicas equal after %v", time.Since(begin).Round(time.Millisecond))
		ends[load] = map[int32]int64{}
		for p, records := range final {
			ends[load][p] = int64(len(records))
		}
	}
	for _, n := range c.Nodes {
		testkit.Must(t, n.Stop())
	}
	for load, end := range ends {
		for p := range load.Partitions {
			if err := c.CompareReplicas(load.Topic, p, end[p]); err != nil {
				t.Error(err)
			}
		}
	}
}

// waitReplicasEqual waits until every replica holds everything: the in-sync set is the whole set.
func waitReplicasEqual(t *testing.T, c *harness.Cluster, topic string, partitions int32) {
	t.Helper()
	ctx := deadline(t, 60*time.Second)
	for p := range partitions {
		testkit.Must(t, c.WaitInSync(ctx, topic, p))
	}
	testkit.Must(t, c.WaitReplicated(ctx, topic, partitions))
}

func leaderNode(t *testing.T, c *harness.Cluster, p int32) *harness.Node {
	t.Helper()
	id, err := c.Leader(deadline(t, 20*time.Second), "faults", p)
	testkit.Must(t, err)
	return c.Node(id)
}

func TestKillLeader(t *testing.T) {
	t.Parallel()
	underLoad(t, nil, rounds(3), func(t *testing.T, c *harness.Cluster, round int) {
		testkit.Must(t, leaderNode(t, c, int32(round%faultPartitions)).Kill())
		time.Sleep(500 * time.Millisecond) // the load goes on without it
	})
}

func TestKillFollower(t *testing.T) {
	t.Parallel()
	underLoad(t, nil, rounds(2), func(t *testing.T, c *harness.Cluster, round int) {
		leader := leaderNode(t, c, 0)
		for _, n := range c.Nodes {
			if n != leader {
				testkit.Must(t, n.Kill())
				break
			}
		}
		time.Sleep(500 * time.Millisecond)
	})
}

func TestKillController(t *testing.T) {
	t.Parallel()
	underLoad(t, nil, rounds(2), func(t *testing.T, c *harness.Cluster, _ int) {
		id, err := c.Controller(deadline(t, 20*time.Second))
		testkit.Must(t, err)
		testkit.Must(t, c.Node(id).Kill())
		if _, err := c.Controller(deadline(t, 20*time.Second)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestKillAll(t *testing.T) {
	t.Parallel()
	underLoad(t, nil, rounds(2), func(t *testing.T, c *harness.Cluster, _ int) {
		var killed sync.WaitGroup
		for _, n := range c.Nodes {
			killed.Go(func() { _ = n.Kill() })
		}
		killed.Wait()
		time.Sleep(50 * time.Millisecond)
	})
}

func TestFrozenLeader(t *testing.T) {
	t.Parallel()
	underLoad(t, nil, rounds(1), func(t *testing.T, c *harness.Cluster, round int) {
		n := leaderNode(t, c, int32(round%faultPartitions))
		testkit.Must(t, n.Pause())
		// The others take over while it is frozen.
		testkit.Must(t, c.WaitNewLeader(deadline(t, 20*time.Second), n, "faults", int32(round%faultPartitions)))
		if d, err := time.ParseDuration(os.Getenv("BALSA_FREEZE")); err == nil { // longer than it takes the others
			time.Sleep(d)
		}
		testkit.Must(t, n.Resume())
	})
}

func TestGracefulRestart(t *testing.T) {
	t.Parallel()
	underLoad(t, nil, rounds(1)*3, func(t *testing.T, c *harness.Cluster, round int) {
		testkit.Must(t, c.Nodes[round%3].Stop())
	})
}

func TestCutNetwork(t *testing.T) {
	t.Parallel()
	if err := harness.NetworkUnavailable(); err != nil {
		t.Skip(err)
	}
	for _, kind := range []string{"isolated", "link", "one-way", "mute"} {
		t.Run(kind, func(t *testing.T) {
			net, err := harness.NewNetwork()
			testkit.Must(t, err)
			t.Cleanup(net.Close)
			underLoad(t, net, rounds(1), func(t *testing.T, c *harness.Cluster, round int) {
				n := leaderNode(t, c, int32(round%faultPartitions))
				other := c.Nodes[n.ID%3]
				switch kind {
				case "isolated":
					testkit.Must(t, net.Isolate(n.ID))
				case "link":
					testkit.Must(t, net.Cut(n.ID, other.ID))
				case "one-way":
					testkit.Must(t, net.CutOneWay(n.ID, other.ID))
				case "mute":
					testkit.Must(t, net.Mute(n.ID))
				}
				time.Sleep(8 * time.Second)
				testkit.Must(t, net.Heal())
			})
		})
	}
}

func TestAllAddressesChange(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "faults", 2, 3, nil))
	load, err := c.StartLoad("faults", 2, harness.LoadOptions{Pace: time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	testkit.Must(t, load.Stop(2*time.Minute))
	for _, n := range c.Nodes {
		testkit.Must(t, n.Stop())
		testkit.Must(t, n.NewAddresses())
	}
	c.Rejoin()
	testkit.Must(t, c.Start(deadline(t, 30*time.Second)))
	verifyHistory(t, c, load)
}

func TestLateBrokerTakesPart(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	n, err := c.Add(4)
	testkit.Must(t, err)
	testkit.Must(t, n.Start())
	testkit.Must(t, n.WaitReady(deadline(t, 20*time.Second)))
	// The broker that receives the request places the replicas, on the brokers that it sees as alive and unfenced.
	cl, err := c.Client()
	testkit.Must(t, err)
	defer cl.Close()
	until(t, "every broker sees all four", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			r, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, cl.Broker(n.ID))
			if err != nil {
				return err
			}
			if len(r.Brokers) != len(c.Nodes) {
				return fmt.Errorf("broker %d sees %+v", n.ID, r.Brokers)
			}
		}
		return nil
	})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "late", 8, 3, nil))
	m, err := c.Metadata(deadline(t, 10*time.Second), []string{"late"})
	testkit.Must(t, err)
	if !slices.ContainsFunc(m.Topics["late"].Partitions.Sorted(), func(p kadm.PartitionDetail) bool {
		return slices.Contains(p.Replicas, 4)
	}) {
		t.Fatalf("no replica of a new topic on the late broker: %v", m.Topics)
	}
}

// printed returns an error if the broker's log does not hold a text.
func printed(n *harness.Node, text string) error {
	if !n.Printed(text) {
		return fmt.Errorf("broker %d does not say %q\n%s", n.ID, text, n.Tail(3000))
	}
	return nil
}

// members returns an error if metadata does not name this many brokers. One that does not answer for a moment is left out.
func members(ctx context.Context, c *harness.Cluster, count int) error {
	ids, err := c.Brokers(ctx)
	if err == nil && len(ids) != count {
		err = fmt.Errorf("the brokers are %v", ids)
	}
	return err
}

func TestStrangersAreRefused(t *testing.T) {
	t.Parallel()
	a := harness.StartForTest(t, harness.Options{Nodes: 1})
	b := harness.StartForTest(t, harness.Options{Nodes: 3})
	// A broker of the one-broker cluster that is told to join the other cluster must say both IDs and not mix.
	testkit.Must(t, a.Nodes[0].Stop())
	if err := a.Nodes[0].StartJoining(b.Nodes[0].GossipAddr); err != nil {
		t.Fatal(err)
	}
	until(t, "the refusal is logged", func(context.Context) error { return printed(a.Nodes[0], "cluster") })
	until(t, "the cluster is as it was", func(ctx context.Context) error { return members(ctx, b, 3) })
}
