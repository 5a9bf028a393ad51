package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The partitions of these tests have 2 MB.
const (
	roomForNone = 1<<30 + 1<<28 + 1_000_000
	roomForOne  = roomForNone + 2_000_000
)

// setFree sets the free space of the brokers from 1, and waits until all of them know it.
func setFree(t *testing.T, nodes []*Node, disks []*smallDisk, free ...int64) {
	t.Helper()
	for i, bytes := range free {
		disks[i].free.Store(bytes)
		testkit.Until(t, "all know the free space", func() bool {
			return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.Disk(int32(i+1)).FreeBytes != bytes })
		})
	}
}

// untilDecommissionWaits waits until the decommission of broker 1 reports a reason with this text.
func untilDecommissionWaits(t *testing.T, n *Node, text string) {
	t.Helper()
	testkit.Until(t, "the decommission says: "+text, func() bool {
		s, err := n.Admin.BrokerState(1)
		return err == nil && s.Waiting == 1 && strings.Contains(s.Waits[0].Reason, text)
	})
}

func TestNewTopicAvoidsAFullDisk(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, disks := smallDisks(t)
		setFree(t, nodes, disks, muchRoom, noRoom, muchRoom)
		known(t, nodes, 2)
		create(t, nodes[0], "t", 6, 1)
		testkit.Must(t, nodes[0].Admin.CreatePartitions(ctxFor(t), "t", 12, nil, false))
		if got := nodes[0].Image().ReplicaCounts(2).Replicas; got > 0 {
			t.Errorf("the full broker got %d of 12 partitions, want none", got)
		}
	})
}

func TestMoveWaitsUntilItsTargetHasRoom(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, disks := smallDisks(t)
		topic := placed(t, nodes[0], "t", 1)
		want := produce(t, nodes, topic, 0, 8)
		setFree(t, nodes, disks, muchRoom, roomForNone, roomForNone)

		// A cancellation and another target take effect while a move waits.
		for _, target := range [][]int32{{3}, nil, {2}} {
			reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: target}, false)
			time.Sleep(10 * time.Second) // simulated
			for _, n := range nodes[1:] {
				if p, ok := n.Partition(topic.ID, 0); ok && p.Status().Size > 250_000 {
					t.Fatalf("broker %d has received %d bytes without room, want no record", n.self, p.Status().Size)
				}
			}
		}

		setFree(t, nodes, disks, muchRoom, roomForOne)
		reassigned(t, nodes, topic, 0, 2)
		holds(t, nodes, topic, 0, want)
	})
}

func TestDecommissionFollowsTheRoom(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, disks := smallDisks(t)
		topic := placed(t, nodes[0], "t", 1)
		want := produce(t, nodes, topic, 0, 8)
		setConfigs(t, nodes[0], "t", config.LeaderThrottledReplicas, "*")
		rates(t, nodes, 0, 0)
		movesTo := func(id int32) func() bool {
			return func() bool { return slices.Equal(replicaNodes(nodes[1], topic, 0), []int32{id}) }
		}

		setFree(t, nodes, disks, muchRoom, roomForNone, roomForNone)
		testkit.Must(t, nodes[0].Admin.Decommission(ctxFor(t), 1, false))
		untilDecommissionWaits(t, nodes[1], "no broker has room for its 1.9 MiB")

		setFree(t, nodes, disks, muchRoom, roomForNone, roomForOne)
		testkit.Until(t, "the broker with room is chosen", movesTo(3))

		setFree(t, nodes, disks, muchRoom, roomForNone, noRoom)
		untilDecommissionWaits(t, nodes[1], "neither broker 3")

		setFree(t, nodes, disks, muchRoom, roomForOne)
		testkit.Until(t, "the move is redirected", movesTo(2))
		rates(t, nodes, 1<<40, 1<<40)
		testkit.Until(t, "the broker is decommissioned", func() bool {
			s, err := nodes[1].Admin.BrokerState(1)
			return err == nil && s.State == api.StateDecommissioned
		})
		holds(t, nodes[1:], topic, 0, want)
	})
}

// The throttle keeps the first move from copying anything, so the free space never shows it.
func TestDecommissionCountsWhatIsOnItsWay(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, disks := smallDisks(t)
		for name, broker := range map[string]int32{"leaving": 1, "other": 3} {
			produce(t, nodes, placed(t, nodes[0], name, broker), 0, 8)
		}
		setConfigs(t, nodes[0], "other", config.LeaderThrottledReplicas, "*")
		rates(t, nodes, 0, 0)
		setFree(t, nodes, disks, muchRoom, roomForOne, roomForNone)

		reassign(t, nodes[0], admin.Reassignment{Topic: "other", Nodes: []int32{2}}, false)
		testkit.Must(t, nodes[0].Admin.Decommission(ctxFor(t), 1, false))
		time.Sleep(10 * time.Second) // simulated
		untilDecommissionWaits(t, nodes[1], "no broker has room")
	})
}

func TestAutomaticRebalancingAvoidsADiskWithoutRoom(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, disks := smallDisks(t)
		for _, name := range []string{"a", "b", "c"} {
			produce(t, nodes, placed(t, nodes[0], name, 1), 0, 8)
		}
		setFree(t, nodes, disks, muchRoom, muchRoom, roomForNone)
		next, _ := nodes[0].planner.RebalanceMoves(ctxFor(t), nodes[0].Image())
		if len(next) != 1 || !slices.Equal(next[0].Nodes, []int32{2}) {
			t.Errorf("the next moves are %+v, want one to broker 2", next)
		}
	})
}

func TestReplicationFactorWaitsForRoom(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, disks := smallDisks(t)
		setConfigs(t, nodes[0], "", "balsa.replication.factor.raise.enable", "false")
		for i, name := range []string{"large", "small"} {
			_, err := nodes[0].ctl.Propose(ctxFor(t), meta.CreateTopic{
				ID: meta.TopicID{1, byte(i)}, Name: name, Partitions: [][]int32{{1}}, DefaultFactor: true,
			})
			testkit.Must(t, err)
		}
		large, small := nodes[0].Image().Topic("large"), nodes[0].Image().Topic("small")
		produce(t, nodes, large, 0, 8)
		setFree(t, nodes, disks, muchRoom, muchRoom, roomForNone)
		factor := func(topic *meta.Topic) int { return len(replicaNodes(nodes[0], topic, 0)) }

		setConfigs(t, nodes[0], "", "balsa.replication.factor.raise.enable", "true")
		testkit.Until(t, "the small topic is raised", func() bool { return factor(small) == 3 })
		if got := factor(large); got != 1 {
			t.Fatalf("the large topic has %d replicas although broker 3 has no room, want 1", got)
		}

		setFree(t, nodes, disks, muchRoom, muchRoom, roomForOne)
		testkit.Until(t, "the large topic is raised", func() bool { return factor(large) == 3 })
	})
}
