package cluster

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// factorOf returns the number of voting replicas of each partition of a topic. It returns -1 if the partitions differ
// or a replica is still being added.
func factorOf(n *Node, topic *meta.Topic) int {
	t := n.Image().TopicByID(topic.ID)
	factor := -1
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if p.Reassign != nil || len(p.Removing) > 0 || factor >= 0 && len(p.Replicas) != factor {
			return -1
		}
		factor = len(p.Replicas)
	}
	return factor
}

// One broker becomes two, then three, and the controller dies while factors are raised: topics that were made without a number of
// replicas have three, with all their records, those with a number keep it. By hand a factor is raised and lowered, and
// stays so.
func TestRaiseFactors(t *testing.T) { testbed.Simulate(t, testRaiseFactors) }

func testRaiseFactors(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := []*Node{testNode(t, 1, dirs[0], 1)}
	waitReady(t, nodes...)
	auto := create(t, nodes[0], "auto", 6, -1)
	asked := create(t, nodes[0], "asked", 1, 1)
	want := produce(t, nodes, auto, 0, 20)
	produce(t, nodes, asked, 0, 3)

	_, gossip := nodes[0].Addresses()
	nodes = append(nodes, testNode(t, 2, dirs[1], 0, gossip))
	waitReady(t, nodes...)
	testkit.Until(t, "a topic is placed on both", func() bool { return len(nodes[0].Image().Brokers) == 2 })
	if later := create(t, nodes[0], "later", 1, -1); len(later.Partitions[0].Replicas) != 1 {
		t.Fatalf("a new topic on two brokers is %+v, want one replica", later)
	}
	for _, n := range nodes { // two replicas would survive no more than one
		n.planner.RaiseFactors(ctxFor(t), n.Image())
	}
	if f := factorOf(nodes[0], auto); f != 1 {
		t.Fatalf("%d replicas on two brokers", f)
	}

	nodes = append(nodes, testNode(t, 3, dirs[2], 0, gossip))
	waitReady(t, nodes...)
	testkit.Until(t, "all know three voters", func() bool { // what the leader alone knows would go with it
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return controllerVoters(n) != 3 })
	})
	testkit.Until(t, "it has begun again", func() bool {
		img := nodes[1].Image()
		return slices.ContainsFunc(img.TopicByID(auto.ID).Partitions, func(p meta.Partition) bool { return len(p.Replicas) == 3 })
	})
	first := nodes[controllerOf(t, nodes)-1]
	first.Kill()
	others := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n == first })
	testkit.Until(t, "another controller", func() bool { c := others[0].Controller(); return c >= 0 && c != first.self })
	var join []string
	for _, n := range others {
		_, g := n.Addresses()
		join = append(join, g)
	}
	nodes[first.self-1] = testNode(t, first.self, dirs[first.self-1], 0, join...)
	waitReady(t, nodes...)
	testkit.Until(t, "three replicas", func() bool { return factorOf(nodes[0], auto) == 3 })
	testkit.Until(t, "all of them in sync", func() bool {
		for i := range auto.Partitions {
			if len(nodes[0].InSync(auto.ID, int32(i))) != 3 {
				return false
			}
		}
		return true
	})
	if f := factorOf(nodes[0], asked); f != 1 {
		t.Errorf("a topic with one replica has %d", f)
	}
	sameFrames(t, nodes, auto, 0)
	holds(t, nodes, auto, 0, want)

	set := func(topic *meta.Topic, brokers ...int32) {
		t.Helper()
		reassign(t, nodes[0], admin.Reassignment{Topic: topic.Name, Nodes: brokers}, true)
		reassigned(t, nodes, topic, 0, brokers...)
	}
	set(asked, 2, 3)
	set(asked, 3)
	set(auto, 2)
	if nodes[0].Image().TopicByID(auto.ID).DefaultFactor {
		t.Error("a factor that was set by hand is still a default")
	}
	always := func(meta.TopicID, int32) bool { return true }
	if img := nodes[0].Image(); len(meta.Raise(img, 3, 10, img.Unfenced, always, meta.Space{})) > 0 {
		t.Error("a factor that was set by hand would be raised")
	}
	holds(t, nodes, auto, 0, want)
}

// Where it is switched off, nothing is raised until it is switched on.
func TestRaiseFactorsOff(t *testing.T) { testbed.Simulate(t, testRaiseFactorsOff) }

func testRaiseFactorsOff(t *testing.T) {
	n := testNode(t, 1, t.TempDir(), 1)
	waitReady(t, n)
	off, on := "false", "true"
	const setting = "balsa.replication.factor.raise.enable"
	if err := n.Admin.AlterConfigs(ctxFor(t), admin.ResourceBroker, "",
		map[string]*string{setting: &off}, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "it is off", func() bool { return !n.Config().RaiseReplicationFactor() })
	topic := create(t, n, "t", 1, -1)
	_, gossip := n.Addresses()
	nodes := []*Node{n, testNode(t, 2, t.TempDir(), 0, gossip), testNode(t, 3, t.TempDir(), 0, gossip)}
	waitReady(t, nodes...)
	if later := create(t, n, "later", 1, -1); len(later.Partitions[0].Replicas) != 3 {
		t.Fatalf("%+v", later) // the others can hold replicas
	}
	for _, x := range nodes {
		testkit.Until(t, "every broker knows that it is off", func() bool { return !x.Config().RaiseReplicationFactor() })
		x.planner.RaiseFactors(ctxFor(t), x.Image())
	}
	if f := factorOf(n, topic); f != 1 {
		t.Fatalf("%d replicas", f)
	}
	if err := n.Admin.AlterConfigs(ctxFor(t), admin.ResourceBroker, "",
		map[string]*string{setting: &on}, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "three replicas", func() bool { return factorOf(n, topic) == 3 })
}

// A low default.replication.factor does not apply to internal topics if the cluster has three brokers. An explicit
// factor does.
func TestInternalTopicsIgnoreLowDefaultFactor(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ brokers, byDefault, want int }{{1, 1, 1}, {2, 1, 1}, {3, 1, 3}, {3, 2, 3}, {4, 4, 4}} {
		testbed.SimulateCase(t, fmt.Sprintf("%d brokers, default %d", c.brokers, c.byDefault), func(t *testing.T) {
			settings := map[string]string{"default.replication.factor": strconv.Itoa(c.byDefault)}
			var nodes []*Node
			var join []string
			for i := range c.brokers {
				n := startNode(t, Options{
					NodeID: int32(i + 1), DataDir: t.TempDir(), BootstrapExpect: c.brokers, Join: slices.Clone(join),
					Config: testbed.Config(t, settings),
				})
				_, gossip := n.Addresses()
				nodes = append(nodes, n)
				join = append(join, gossip)
			}
			waitReady(t, nodes...)

			check := func(spec admin.TopicSpec, want int) {
				spec.Partitions = 1
				if got := len(createTopic(t, nodes[0], spec).Partitions[0].Replicas); got != want {
					t.Errorf("the topic %s was created with %d replicas, want %d", spec.Name, got, want)
				}
			}
			check(admin.TopicSpec{Name: "__internal", Internal: true, ReplicationFactor: -1}, c.want)
			check(admin.TopicSpec{Name: "__explicit", Internal: true, ReplicationFactor: 1}, 1)
			check(admin.TopicSpec{Name: "ordinary", ReplicationFactor: -1}, c.byDefault)
		})
	}
}
