package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func leads(n *Node, topic *meta.Topic, node int32) (count int) {
	for p := range topic.Partitions {
		if l, ok := n.Leader(topic.ID, int32(p)); ok && l.Node == node {
			count++
		}
	}
	return count
}

// A drained broker hands everything over that another can lead, keeps what only it can, gets nothing new, and gets back what it
// prefers when the mark is lifted, without waiting for the balancing.
func TestDrain(t *testing.T) { testbed.Simulate(t, testDrain) }

func testDrain(t *testing.T) {
	nodes, _ := testCluster(t)
	topic := create(t, nodes[0], "t", 6, 3)
	alone := placed(t, nodes[0], "alone", 2)
	testkit.Until(t, "broker 2 leads its part", func() bool { // at once, unless it was late
		for _, n := range nodes {
			n.balancer.Rebalance(ctxFor(t), 100, func(int32) bool { return true })
		}
		return leads(nodes[0], topic, 2) == 2
	})
	want := produce(t, nodes, topic, 0, 10)
	if err := nodes[2].Admin.Drain(ctxFor(t), 2, true); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "broker 2 leads only what nobody else can", func() bool {
		return slices.IndexFunc(nodes, func(n *Node) bool { return leads(n, topic, 2) > 0 || !led(topic, n) }) < 0
	})
	testkit.Until(t, "the state says so", func() bool {
		s, err := nodes[0].Admin.BrokerState(2)
		return err == nil && s.State == api.StateDraining && s.Leads == 1 && s.Waiting == 1 && s.Waits[0].Topic == "alone" && s.Replicas == 7
	})
	if l, ok := nodes[0].Leader(alone.ID, 0); !ok || l.Node != 2 {
		t.Error("the only replica must go on leading", l, ok)
	}
	want = append(want, produce(t, nodes, topic, 0, 10)...)
	if on := replicaNodes(nodes[1], create(t, nodes[1], "wide", 1, 3), 0); len(on) != 3 || on[0] == 2 {
		t.Error("a topic that needs the drained broker must have it as a follower:", on)
	}
	narrow := create(t, nodes[1], "narrow", 4, 2)
	for p := range narrow.Partitions {
		if slices.Contains(replicaNodes(nodes[1], narrow, int32(p)), 2) {
			t.Error("a new replica on the drained broker")
		}
	}
	// Nobody prefers it: neither balancing nor a preferred election brings leaderships back.
	for _, n := range nodes {
		if n.balancer.Rebalance(ctxFor(t), 100, func(id int32) bool { return id == 2 }) != 0 {
			t.Error("a leadership went to the drained broker")
		}
	}
	for p := range topic.Partitions {
		if replicaNodes(nodes[0], topic, int32(p))[0] != 2 {
			continue
		}
		testkit.Until(t, "the drained broker is not elected", func() bool {
			l, ok := nodes[0].Leader(topic.ID, int32(p))
			if !ok {
				return false
			}
			var e *meta.Error
			err := nodes[l.Node-1].balancer.ElectPreferred(ctxFor(t), topic, int32(p))
			return errors.As(err, &e) && e.Code == kerr.PreferredLeaderNotAvailable.Code && strings.Contains(e.Message, "drained")
		})
	}
	// Another one dies: its leaderships go to the third.
	nodes[0].Kill()
	testkit.Until(t, "broker 3 leads all", func() bool { return leads(nodes[2], topic, 3) == 6 })
	if err := nodes[2].Admin.Drain(ctxFor(t), 2, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "broker 2 has got back what it prefers", func() bool {
		s, err := nodes[2].Admin.BrokerState(2)
		return err == nil && s.State == api.StateActive && leads(nodes[2], topic, 2) >= 2
	})
	holds(t, nodes[1:], topic, 0, want)
}

// A drained broker that restarts, or that leads because no other could, transfers its leaderships as soon as another
// broker can lead.
func TestDrainGoesOnTrying(t *testing.T) { testbed.Simulate(t, testDrainGoesOnTrying) }

func testDrainGoesOnTrying(t *testing.T) {
	nodes, dirs := testCluster(t)
	topic := create(t, nodes[0], "t", 4, 2)
	produce(t, nodes, topic, 0, 5)
	if err := nodes[0].Admin.Drain(ctxFor(t), 3, true); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "broker 3 leads nothing", func() bool { return leads(nodes[0], topic, 3) == 0 && led(topic, nodes[0]) })
	// With a replication factor of two nothing can be led when one of the two has gone; back, it is not broker 3 that leads.
	_, join := nodes[0].Addresses()
	nodes[2].Kill()
	nodes[2] = testNode(t, 3, dirs[2], 3, join)
	waitReady(t, nodes...)
	testkit.Until(t, "all is led, by others", func() bool { return led(topic, nodes[0]) && leads(nodes[0], topic, 3) == 0 })
	if err := nodes[1].Admin.Drain(ctxFor(t), 1, true); err != nil {
		t.Fatal(err)
	}
	var e *meta.Error
	if err := nodes[1].Admin.Drain(ctxFor(t), 2, true); !errors.As(err, &e) || !strings.Contains(e.Message, "last one that is not drained") {
		t.Error(err)
	}
}
