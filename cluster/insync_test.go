package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker restarts with its disk or with an empty one. Although its replicas were in sync just before, they are not
// reported as in sync until they have confirmed that they have the whole log.
func TestInSyncAfterARestart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		empty bool
	}{{"its disk", false}, {"an empty disk", true}} {
		testbed.SimulateCase(t, c.name, func(t *testing.T) {
			// Time alone takes no replica out of sync.
			cfg := testbed.Config(t, map[string]string{"replica.lag.time.max.ms": "3600000"})
			start := func(id int32, dir string, join ...string) *Node {
				timing := timing.Settings{Commit: 50 * time.Millisecond, Repeat: 200 * time.Millisecond, Members: 50 * time.Millisecond, FenceAfter: 100 * time.Millisecond}
				return startNode(t, Options{
					Config: cfg, NodeID: id, DataDir: dir, Join: join, BootstrapExpect: 3,
					Timing: timing,
				})
			}
			one, dir := start(1, t.TempDir()), t.TempDir()
			_, join := one.Addresses()
			nodes := []*Node{one, start(2, t.TempDir(), join), start(3, dir, join)}
			waitReady(t, nodes...)
			topic := create(t, one, "t", 4, 3)
			inSync := func() (count int) { // replicas on broker 3, as the other two know
				for p := range topic.Partitions {
					for _, n := range nodes[:2] {
						if slices.Contains(n.InSync(topic.ID, int32(p)), 3) {
							count++
						}
					}
				}
				return count
			}
			testkit.Until(t, "all are in sync", func() bool { return inSync() == 8 })
			if err := nodes[2].Close(ctxFor(t)); err != nil {
				t.Fatal(err)
			}
			testkit.Until(t, "the others lead, and say that they are alone", func() bool { return led(topic, nodes[:2]...) && inSync() == 0 })
			if c.empty {
				dir = t.TempDir()
			}
			nodes[2] = start(3, dir, join)
			testkit.Until(t, "all are in sync again", func() bool { return inSync() == 8 })
			for part := range topic.Partitions {
				_, mp, _ := one.Image().Lookup(topic.ID, int32(part))
				if _, p := leaderOf(t, nodes, topic, int32(part)); !slices.Contains(p.Status().Voters, replicaOn(mp, 3)) {
					t.Errorf("partition %d: in sync is a replica that broker 3 has no more", part)
				}
			}
		})
	}
}

// A broker is back with an empty disk, and its replica does not vote yet when another one begins to lead: the new leader does not tell that it
// is in sync, not even at first.
func TestNewLeaderKnowsWhoVotes(t *testing.T) { testbed.Simulate(t, testNewLeaderKnowsWhoVotes) }

func testNewLeaderKnowsWhoVotes(t *testing.T) {
	var nodes []*Node
	var join []string
	for id := range int32(3) {
		n := timedNode(t, id+1, t.TempDir(), 3, timing.Settings{MemberPause: time.Hour, ISRAnnounce: time.Hour}, join...)
		_, g := n.Addresses()
		nodes, join = append(nodes, n), append(join, g)
	}
	waitReady(t, nodes...)
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	nodes[2].Kill()
	testkit.Until(t, "fenced", func() bool { return !nodes[0].Image().Unfenced(3) })
	produce(t, nodes[:2], topic, 0, 3) // its old replica inherits nothing
	nodes[2] = timedNode(t, 3, t.TempDir(), 0, timing.Settings{MemberPause: time.Hour}, join[0])
	waitReady(t, nodes...)
	old, _ := leaderOf(t, nodes, topic, 0)
	next := nodes[2-old.self]
	testkit.Until(t, "the other one leads", func() bool {
		old.HandOver(ctxFor(t))
		l, ok := next.Leader(topic.ID, 0)
		return ok && l.Node == next.self
	})
	if in := next.InSync(topic.ID, 0); slices.Contains(in, 3) {
		t.Fatalf("in sync: %v", in)
	}
}
