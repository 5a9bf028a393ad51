package cluster

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker that joins a cluster with automatic rebalancing gets its share, a few partitions at a time, and no record is
// lost. The same happens when rebalancing is enabled later. A balanced cluster is left alone.
func TestEvenLoop(t *testing.T) { testbed.Simulate(t, testEvenLoop) }

func testEvenLoop(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	n := testNode(t, 1, dirs[0], 1)
	waitReady(t, n)
	topic := create(t, n, "t", 9, 1)
	want := produce(t, []*Node{n}, topic, 0, 10)
	_, gossip := n.Addresses()
	nodes := []*Node{n, testNode(t, 2, dirs[1], 0, gossip)}
	waitReady(t, nodes...)
	held := func() (counts [3]int) {
		for _, p := range n.Image().TopicByID(topic.ID).Partitions {
			for _, r := range p.Replicas {
				counts[r.Node-1]++
			}
		}
		return counts
	}
	testkit.Until(t, "both know all leaders", func() bool { return led(topic, nodes...) })
	for _, x := range nodes {
		next, left := x.planner.RebalanceMoves(ctxFor(t), x.Image())
		if uneven := x.planner.Uneven(x.Image()); left != 4 || !uneven || len(next) != 4 {
			t.Errorf("%+v, %d, %v", next, left, uneven)
		}
	}
	if h := held(); h != [3]int{9, 0, 0} {
		t.Fatalf("moved without being asked: %v", h)
	}
	on := "true"
	if err := n.Admin.AlterConfigs(ctxFor(t), admin.ResourceBroker, "",
		map[string]*string{"balsa.rebalance.enable": &on}, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "two hold about as much", func() bool { h := held(); return h[1] >= 4 && h[2] == 0 })
	nodes = append(nodes, testNode(t, 3, dirs[2], 0, gossip))
	waitReady(t, nodes...)
	testkit.Until(t, "three hold the same", func() bool { return held() == [3]int{3, 3, 3} })
	testkit.Until(t, "nothing is under way", func() bool {
		return !slices.ContainsFunc(n.Image().TopicByID(topic.ID).Partitions, func(p meta.Partition) bool { return p.Reassign != nil })
	})
	if _, left := n.planner.RebalanceMoves(ctxFor(t), n.Image()); left > 0 || n.planner.Uneven(n.Image()) {
		t.Errorf("%d moves are left", left)
	}
	holds(t, nodes, topic, 0, want)
}
