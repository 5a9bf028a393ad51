package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func voters(n *Node) (list []int32) {
	for _, m := range n.ctl.Members() {
		if m.Voter {
			list = append(list, m.Node)
		}
	}
	slices.Sort(list)
	return list
}

func controllerOf(t *testing.T, nodes []*Node) (at int32) {
	t.Helper()
	testkit.Until(t, "there is a controller", func() bool {
		for _, n := range nodes {
			if n.ctl.IsLeader() {
				at = n.self
				return true
			}
		}
		return false
	})
	return at
}

// The controller itself, a voter with leaderships and the only replica of a partition among what it holds, is decommissioned:
// everything moves, its vote too, it is forgotten, and not let in again with what it has on its disk. With an empty one it is.
func TestDecommission(t *testing.T) { testbed.Simulate(t, testDecommission) }

func testDecommission(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs[:3], 3)
	topic := create(t, nodes[0], "t", 6, 3)
	id := controllerOf(t, nodes)
	alone := placed(t, nodes[0], "alone", id)
	want := produce(t, nodes, topic, 0, 10)
	single := produce(t, nodes, alone, 0, 10)
	var e *meta.Error
	if err := nodes[0].Admin.Decommission(ctxFor(t), id, false); !errors.As(err, &e) || !strings.Contains(e.Message, "affected partitions: 6") {
		t.Fatalf("there is nowhere to go: %v", err)
	}
	_, join := nodes[0].Addresses()
	if id == 1 {
		_, join = nodes[1].Addresses()
	}
	nodes = append(nodes, testNode(t, 4, dirs[3], 0, join))
	waitReady(t, nodes...)
	if err := nodes[3].Admin.Decommission(ctxFor(t), id, false); err != nil {
		t.Fatal(err)
	}
	rest := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n.self == id })
	testkit.Until(t, "it is gone from the metadata", func() bool {
		s, err := rest[0].Admin.BrokerState(id)
		return err == nil && s.State == api.StateDecommissioned
	})
	testkit.Until(t, "the others vote", func() bool {
		return !slices.Contains(voters(rest[0]), id) && len(voters(rest[0])) == 3 && rest[0].Controller() != id
	})
	testkit.Until(t, "all is led", func() bool { return led(topic, rest...) && led(alone, rest...) })
	for p := range topic.Partitions {
		if nodes := replicaNodes(rest[0], topic, int32(p)); slices.Contains(nodes, id) || len(nodes) != 3 {
			t.Errorf("partition %d lies on %v", p, nodes)
		}
	}
	for _, c := range []struct {
		topic *meta.Topic
		want  []string
	}{{topic, want}, {alone, single}} {
		holds(t, rest, c.topic, 0, c.want)
	}
	// The broker notices while it runs, and is refused when it restarts.
	old := nodes[id-1]
	testkit.Until(t, "it says what became of it", func() bool {
		err := old.Ready()
		return err != nil && strings.Contains(err.Error(), "was decommissioned")
	})
	testkit.Until(t, "a command that asks the broker itself ends too", func() bool {
		s, err := old.Admin.BrokerState(id)
		return err == nil && s.State == api.StateDecommissioned
	})
	old.Kill()
	time.Sleep(time.Minute) // Serf keeps a failed member for this long
	testkit.Until(t, "nobody looks for it", func() bool {
		_, known := rest[0].peers.Resolve(id)
		return !known
	})
	again := testNode(t, id, dirs[id-1], 0, join)
	testkit.Until(t, "it is refused", func() bool {
		err := again.Ready()
		return err != nil && strings.Contains(err.Error(), "was decommissioned")
	})
	if rest[0].Image().Brokers[id] != nil {
		t.Error("registered again")
	}
	again.Kill()
	fresh := testNode(t, id, t.TempDir(), 0, join)
	waitReady(t, append(rest, fresh)...)
	if rest[0].Image().Draining(id) {
		t.Error("the new broker is drained")
	}
}

// A dead broker is decommissioned, and the controller dies meanwhile. Partitions that only this broker held are
// reported as blocking until they are given up. A cancellation keeps the broker.
func TestDecommissionDead(t *testing.T) { testbed.Simulate(t, testDecommissionDead) }

func testDecommissionDead(t *testing.T) {
	var dirs []string
	for range 5 {
		dirs = append(dirs, t.TempDir())
	}
	nodes := startAll(t, dirs, 3)
	testkit.Until(t, "all are registered", func() bool { return len(nodes[0].Image().Brokers) == 5 })
	topic := createTopic(t, nodes[0], admin.TopicSpec{
		Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {4, 1, 2}, 1: {1, 4, 2}, 2: {2, 1, 4}},
	})
	alone := placed(t, nodes[0], "alone", 4)
	want := produce(t, nodes, topic, 0, 10)
	nodes[3].Kill()
	rest := []*Node{nodes[0], nodes[1], nodes[2], nodes[4]}
	testkit.Until(t, "it is known to be dead", func() bool { return !nodes[0].Image().Unfenced(4) && led(topic, rest...) })
	if err := nodes[4].Admin.Decommission(ctxFor(t), 4, false); err != nil {
		t.Fatal(err)
	}
	id := controllerOf(t, rest)
	nodes[id-1].Kill()
	_, join := nodes[4].Addresses()
	nodes[id-1] = testNode(t, id, dirs[id-1], 0, join)
	rest = []*Node{nodes[0], nodes[1], nodes[2], nodes[4]}
	waitReady(t, rest...)
	testkit.Until(t, "only what nobody else has is left", func() bool {
		s, err := nodes[4].Admin.BrokerState(4)
		return err == nil && s.State == api.StateDecommissioning && s.Replicas == 1 && s.Waiting == 1 && s.Waits[0].Topic == "alone" &&
			strings.Contains(s.Waits[0].Reason, "no leader")
	})
	for _, n := range rest {
		for p := range topic.Partitions {
			testkit.Until(t, fmt.Sprint("moved ", p), func() bool {
				at := replicaNodes(n, topic, int32(p))
				return !slices.Contains(at, 4) && len(at) == 3
			})
		}
	}
	if err := nodes[4].Admin.Decommission(ctxFor(t), 4, true); err != nil {
		t.Fatal(err)
	}
	if s, err := nodes[4].Admin.BrokerState(4); err != nil || s.State != api.StateActive {
		t.Errorf("%+v %v", s, err)
	}
	if err := nodes[4].Admin.Decommission(ctxFor(t), 4, false); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(nodes[0].Admin.DeleteTopics(ctxFor(t), []meta.TopicID{alone.ID})...); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "it is gone", func() bool { return nodes[0].Image().Brokers[4] == nil })
	holds(t, rest, topic, 0, want)
}

// A broker that is being emptied dies while the only replica of a partition is copied: that one waits for it, and keeps none of
// the others.
func TestDecommissionGoesOnWithoutTheLost(t *testing.T) {
	testbed.Simulate(t, testDecommissionGoesOnWithoutTheLost)
}

func testDecommissionGoesOnWithoutTheLost(t *testing.T) {
	var nodes []*Node
	var join []string
	for id := range int32(4) {
		expect := 3
		if id == 3 {
			expect = 0
		}
		n := timedNode(t, id+1, t.TempDir(), expect, timing.Settings{MemberPause: time.Hour}, join...) // no move ends
		_, g := n.Addresses()
		nodes, join = append(nodes, n), append(join, g)
	}
	waitReady(t, nodes...)
	one := "1"
	if _, err := nodes[0].ctl.Propose(ctxFor(t), meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"balsa.decommission.moves": &one}}); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "all know that one moves at a time", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.Config().DecommissionMoves() != 1 })
	})
	topics := []*meta.Topic{placed(t, nodes[0], "a", 4), placed(t, nodes[0], "b", 4, 1, 2)}
	whileAwake.enter(t, nodes, topics...) // sleeping partitions would move together
	moves := func(topic *meta.Topic) bool {
		_, p, ok := nodes[0].Image().Lookup(topic.ID, 0)
		return ok && slices.Contains(p.RemovingNodes(), 4)
	}
	if err := nodes[0].Admin.Decommission(ctxFor(t), 4, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the first one moves", func() bool { return moves(topics[0]) })
	if moves(topics[1]) {
		t.Fatal("two move at a time")
	}
	nodes[3].Kill()
	testkit.Until(t, "the second one moves", func() bool { return moves(topics[1]) })
}

func TestMovesPlannedBeforeACancellationAreReverted(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		held := timing.Settings{MemberPause: time.Hour}
		n := timedNode(t, 1, t.TempDir(), 2, held)
		_, gossip := n.Addresses()
		waitReady(t, n, timedNode(t, 2, t.TempDir(), 2, held, gossip))
		topic := placed(t, n, "t", 2)
		n.planner.BeginMoves(ctxFor(t), 2, []meta.SetReplicas{{Topic: topic.ID, Epoch: -1, Nodes: []int32{1}}})
		if _, p, _ := n.Image().Lookup(topic.ID, 0); !slices.Equal(p.Nodes(), []int32{2}) {
			t.Errorf("the partition moves to %v, although its broker stays", p.Nodes())
		}
	})
}
