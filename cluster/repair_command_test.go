package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// An operator rebuilds a replica that its broker considers healthy: first a follower, then the leader, through any
// broker. No record is lost, each replica ends up complete, and a dry run changes nothing.
func TestRebuildByCommand(t *testing.T) { testbed.Simulate(t, testRebuildByCommand) }

func testRebuildByCommand(t *testing.T) {
	nodes, _ := testCluster(t)
	topic := createSmallSegments(t, nodes[0], "orders", 1, 3)
	want := produce(t, nodes, topic, 0, 10)
	sameFrames(t, nodes, topic, 0)
	for _, leads := range []bool{false, true} {
		leader, _ := leaderOf(t, nodes, topic, 0)
		node := leader.self
		if !leads {
			node = leader.self%3 + 1
		}
		_, before, _ := leader.Image().Lookup(topic.ID, 0)
		old := replicaOn(before, node)
		for _, asked := range nodes {
			var b *api.Rebuild
			testkit.Until(t, "the same broker leads", func() bool { // a busy one may have lost its lease
				if b = rebuildBy(t, asked, node, false); b.HandsOver == leads {
					return true
				}
				_, p := leaderOf(t, nodes, topic, 0)
				_ = p.TransferLeadership(ctxFor(t), replicaOn(before, leader.self))
				return false
			})
			if b.Successor != 0 || b.Replica != old.ID || b.HandsOver != leads || len(b.Others) != 2 || slices.Contains(b.Others, node) {
				t.Fatalf("dry run at broker %d: %+v", asked.self, b)
			}
		}
		if _, now, _ := leader.Image().Lookup(topic.ID, 0); now.Epoch != before.Epoch || replicaOn(now, node) != old {
			t.Fatalf("a dry run made of %+v %+v", before, now)
		}
		b := rebuildBy(t, nodes[leader.self%3], node, true)
		if b.Successor <= b.Replica || b.Replica < old.ID { // above: an answer was lost, and what was made then is replaced, too
			t.Fatalf("%+v", b)
		}
		want = append(want, produce(t, nodes, topic, 0, 2)...)
		testkit.Until(t, "the successor is known", func() bool {
			return !slices.ContainsFunc(nodes, func(n *Node) bool {
				_, now, _ := n.Image().Lookup(topic.ID, 0)
				return replicaOn(now, node).ID != b.Successor
			})
		})
		whole(t, nodes, topic)
		sameFrames(t, nodes, topic, 0)
		holds(t, nodes, topic, 0, want)
	}
}

// rebuildBy has a broker rebuild a replica, once all that it needs for that answers.
func rebuildBy(t *testing.T, asked *Node, node int32, accept bool) (b *api.Rebuild) {
	t.Helper()
	testkit.Until(t, "the others answer", func() (ok bool) {
		var err error
		b, err = asked.Repair.RebuildReplica(ctxFor(t), "orders", 0, node, accept)
		return err == nil && b.Refused == ""
	})
	return b
}

// A rebuild that would leave no healthy majority is refused, and changes nothing.
func TestRebuildIsRefused(t *testing.T) { testbed.Simulate(t, testRebuildIsRefused) }

func testRebuildIsRefused(t *testing.T) {
	nodes, _ := testCluster(t)
	three := create(t, nodes[0], "three", 1, 3)
	two := create(t, nodes[0], "two", 1, 2)
	one := create(t, nodes[0], "one", 1, 1)
	refused := func(asked *Node, topic *meta.Topic, node int32, why string) {
		t.Helper()
		_, before, _ := asked.Image().Lookup(topic.ID, 0)
		testkit.Until(t, fmt.Sprintf("%s on broker %d is refused: %s", topic.Name, node, why), func() bool { // a busy broker's answer may come too late
			b, err := asked.Repair.RebuildReplica(ctxFor(t), topic.Name, 0, node, true)
			if err == nil && b.Refused == "" {
				t.Fatalf("%s on broker %d: %+v; want a refusal because %q", topic.Name, node, b, why)
			}
			return err == nil && strings.Contains(b.Refused, why)
		})
		if _, now, _ := asked.Image().Lookup(topic.ID, 0); now.Epoch != before.Epoch {
			t.Fatalf("%+v became %+v", before, now)
		}
	}
	on := func(topic *meta.Topic) int32 { return topic.Partitions[0].Replicas[0].Node }
	testkit.Until(t, "all know the topics", func() bool { return led(one, nodes...) && led(two, nodes...) && led(three, nodes...) })
	refused(nodes[1], one, on(one), "the only replica")
	refused(nodes[1], one, on(one)%3+1, "no replica of the partition")
	refused(nodes[1], two, on(two), "not a majority")
	for _, c := range []struct {
		topic string
		part  int32
	}{{"none", 0}, {"three", 1}, {"three", -1}} {
		if b, err := nodes[2].Repair.RebuildReplica(ctxFor(t), c.topic, c.part, 1, true); !errors.Is(err, meta.ErrUnknownTopic) {
			t.Fatalf("%v: %+v, %v", c, b, err)
		}
	}

	leader, _ := leaderOf(t, nodes, three, 0)
	gone, other := leader.self%3+1, (leader.self+1)%3+1
	if err := nodes[gone-1].Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the broker is missed", func() bool {
		return !leader.peers.Liveness().IsAlive(gone) && !nodes[other-1].peers.Liveness().IsAlive(gone)
	})
	refused(leader, three, gone, "is down")
	refused(nodes[other-1], three, other, "is not in sync")
	refused(nodes[other-1], three, leader.self, "is not in sync")
}

// A follower stops while its broker lives, and is in sync yet: a rebuild of the other one would take the last working majority.
func TestRebuildAsksWhetherTheOthersRun(t *testing.T) {
	testbed.Simulate(t, testRebuildAsksWhetherTheOthersRun)
}

func testRebuildAsksWhetherTheOthersRun(t *testing.T) {
	var nodes []*Node
	var join []string
	for id := range int32(3) {
		n := timedNode(t, id+1, t.TempDir(), 3, timing.Settings{MemberPause: time.Hour, Repair: time.Hour}, join...) // no automatic repair
		_, g := n.Addresses()
		nodes, join = append(nodes, n), append(join, g)
	}
	waitReady(t, nodes...)
	topic := create(t, nodes[0], "t", 1, 3)
	produce(t, nodes, topic, 0, 3)
	sameFrames(t, nodes, topic, 0)
	leader, _ := leaderOf(t, nodes, topic, 0)
	stops, other := leader.self%3+1, (leader.self+1)%3+1
	p, _ := nodes[stops-1].Partition(topic.ID, 0)
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "it is refused", func() bool { // for a busy broker's sake first, perhaps
		b, err := leader.Repair.RebuildReplica(ctxFor(t), "t", 0, other, true)
		if err == nil && b.Successor != 0 {
			t.Fatalf("%+v", b)
		}
		return err == nil && strings.Contains(b.Refused, "in sync")
	})
	produce(t, nodes, topic, 0, 1)
}

// A replica that is rebuilt by command is intact, so its directory is kept until the successor votes.
func TestRebuildKeepsTheOldFolder(t *testing.T) {
	testbed.Simulate(t, testRebuildKeepsTheOldFolder)
}

func testRebuildKeepsTheOldFolder(t *testing.T) {
	var nodes []*Node
	var join, dirs []string
	for id := range int32(3) {
		dirs = append(dirs, t.TempDir())
		n := timedNode(t, id+1, dirs[id], 3, timing.Settings{MemberPause: time.Hour}, join...) // the test takes the steps
		_, g := n.Addresses()
		nodes, join = append(nodes, n), append(join, g)
	}
	waitReady(t, nodes...)
	topic := create(t, nodes[0], "t", 1, 3)
	produce(t, nodes, topic, 0, 3)
	sameFrames(t, nodes, topic, 0)
	leader, _ := leaderOf(t, nodes, topic, 0)
	node := leader.self%3 + 1
	var b *api.Rebuild
	testkit.Until(t, "the others answer", func() bool {
		var err error
		b, err = leader.Repair.RebuildReplica(ctxFor(t), "t", 0, node, true)
		return err == nil && b.Successor != 0
	})
	kept := func() bool {
		old, err := filepath.Glob(filepath.Join(dirs[node-1], datadir.TopicsDir, fmt.Sprintf("t-0-%d*", b.Replica)))
		if err != nil {
			t.Fatal(err)
		}
		return len(old) > 0
	}
	testkit.Until(t, "the successor is there", func() bool {
		r, ok := nodes[node-1].replicas.Get(b.Successor)
		_, old := nodes[node-1].replicas.Get(b.Replica)
		return ok && r.Partition() != nil && !old
	})
	time.Sleep(100 * time.Millisecond) // time enough to delete it
	if !kept() {
		t.Fatal("the folder was deleted before there is another copy")
	}
	testkit.Until(t, "it goes when the successor votes", func() bool {
		for _, n := range nodes {
			takeSteps(t, n)
		}
		return !kept()
	})
}
