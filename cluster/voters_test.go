package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The controller group heals: its voters come to lie in different racks, one that is dead for long loses its vote to another broker, and a
// drained controller hands over and votes no more while others can.
func TestVotersHeal(t *testing.T) { testbed.Simulate(t, testVotersHeal) }

func testVotersHeal(t *testing.T) {
	cfg := testbed.Config(t, map[string]string{"balsa.controller.voter.timeout.ms": "1000"})
	var join []string
	begin := func(id int32, dir, rack string, expect int) *Node {
		n := startNode(t, Options{
			Config: cfg, NodeID: id, DataDir: dir, Join: join, BootstrapExpect: expect, Rack: rack,
		})
		_, g := n.Addresses()
		join = append(join, g)
		return n
	}
	nodes := []*Node{begin(1, t.TempDir(), "a", 3), begin(2, t.TempDir(), "a", 3), begin(3, t.TempDir(), "b", 3)}
	waitReady(t, nodes...)
	voting := func(what string, asks *Node, ok func(votes []int32) bool) {
		t.Helper()
		testkit.Until(t, what, func() bool { return ok(voters(asks)) })
	}
	voting("the founders vote", nodes[0], func(v []int32) bool { return slices.Equal(v, []int32{1, 2, 3}) })
	nodes = append(nodes, begin(4, t.TempDir(), "c", 0))
	waitReady(t, nodes...)
	voting("a vote in every rack", nodes[3], func(v []int32) bool {
		return len(v) == 3 && slices.Contains(v, 3) && slices.Contains(v, 4)
	})
	// The voter in rack b dies. Nobody else is there, so rack a has two.
	nodes[2].Kill()
	rest := []*Node{nodes[0], nodes[1], nodes[3]}
	voting("the dead one's vote is another's", nodes[3], func(v []int32) bool { return slices.Equal(v, []int32{1, 2, 4}) })
	nodes = append(nodes, begin(5, t.TempDir(), "b", 0))
	rest = append(rest, nodes[4])
	voting("a vote in every rack again", nodes[4], func(v []int32) bool { return len(v) == 3 && slices.Contains(v, 4) && slices.Contains(v, 5) })
	id := controllerOf(t, rest)
	if err := rest[0].Admin.Drain(ctxFor(t), id, true); err != nil {
		t.Fatal(err)
	}
	voting("the drained one votes no more", rest[3], func(v []int32) bool { return len(v) == 3 && !slices.Contains(v, id) && rest[3].Controller() != id })
}

// A graceful shutdown transfers the controller's leadership to a live voter, even if other voters are down.
func TestControllerGoesToALivingVoter(t *testing.T) {
	testbed.Simulate(t, testControllerGoesToALivingVoter)
}

func testControllerGoesToALivingVoter(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs, 3)
	for round := range 3 {
		leader := nodes[controllerOf(t, nodes)-1]
		dead := nodes[leader.self%3]
		target := nodes[dead.self%3]
		dead.Kill()
		testkit.Until(t, "it is known to be dead", func() bool { return !leader.Alive(dead.self) && !target.Alive(dead.self) })
		testkit.Until(t, fmt.Sprintf("round %d: broker %d hands over, to the living one", round, leader.self), func() bool {
			leader.HandOver(ctxFor(t)) // a transfer takes two seconds at most
			return target.ctl.IsLeader()
		})
		_, join := target.Addresses()
		nodes[dead.self-1] = testNode(t, dead.self, dirs[dead.self-1], 3, join)
		waitReady(t, nodes...)
	}
}
