package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Two of three brokers restart on empty disks. Every broker says so and names the recovery, also if the survivor has
// restarted too. The report ends when one of the old disks returns.
func TestEmptyDisksOfAMajorityLeadToTheRecovery(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		testbed.SimulateCase(t, fmt.Sprint("survivor restarts ", restart), func(t *testing.T) {
			testEmptyDisksOfAMajority(t, restart)
		})
	}
}

func testEmptyDisksOfAMajority(t *testing.T, restart bool) {
	nodes, dirs := testCluster(t)
	nodes[1].Kill()
	nodes[2].Kill()
	if restart {
		nodes[0].Kill()
		nodes[0] = testNode(t, 1, dirs[0], 3)
	}

	// Brokers that are merely down prove nothing about their disks.
	testkit.Until(t, "the others are down", func() bool { return !nodes[0].Alive(2) && !nodes[0].Alive(3) })
	if v := nodes[0].Voting(); len(v.EmptyDisks) > 0 {
		t.Fatalf("brokers 2 and 3 are down, and %v are reported as empty; want none", v.EmptyDisks)
	}

	// One of the empty brokers would bootstrap a cluster, and the other would only join one.
	_, join := nodes[0].Addresses()
	nodes[1] = testNode(t, 2, t.TempDir(), 3, join)
	nodes[2] = testNode(t, 3, t.TempDir(), 0, join)
	for _, n := range nodes {
		testkit.UntilOK(t, fmt.Sprintf("broker %d names the recovery", n.self), func() error {
			err := n.Ready()
			namesSurvivor := n.self == 1 || strings.Contains(fmt.Sprint(err), "remembered by brokers [1]")
			if errors.Is(err, peers.ErrNoMajority) &&
				strings.Contains(err.Error(), "[2 3] have restarted on empty disks") &&
				strings.Contains(err.Error(), "cluster recover") && namesSurvivor {
				return nil
			}
			return fmt.Errorf("its readiness is: %w", err)
		})
	}

	nodes[1].Kill()
	nodes[1] = testNode(t, 2, dirs[1], 3, join)
	waitReady(t, nodes...)
	for _, n := range nodes {
		testkit.Until(t, "no disk is reported as empty", func() bool { return len(n.Voting().EmptyDisks) == 0 })
	}
}

// One voter is down and one has an empty disk. No election is possible, but starting the first one is enough.
func TestEmptyDiskBesideAStoppedVoterNeedsNoRecovery(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, _ := testCluster(t)
		nodes[1].Kill()
		nodes[2].Kill()
		_, join := nodes[0].Addresses()
		empty := testNode(t, 2, t.TempDir(), 3, join)

		testkit.Until(t, "the survivor sees the empty disk", func() bool {
			return slices.Equal(nodes[0].Voting().EmptyDisks, []int32{2}) &&
				errors.Is(nodes[0].Ready(), peers.ErrNoMajority)
		})
		if err := nodes[0].Ready(); strings.Contains(err.Error(), "recover") {
			t.Errorf("the survivor says %q; want no advice to recover", err)
		}
		testkit.Until(t, "the empty broker waits to join", func() bool {
			return strings.Contains(fmt.Sprint(empty.Ready()), "waits to join")
		})
	})
}

// Brokers on empty disks are alive, but cannot elect the stand-in of a sleeping partition.
func TestEmptyDisksSupportNoStandIn(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 3, nil)
		topic, survivor := c.written("t"), c.nodes[0]
		c.kill(1)
		c.kill(2)
		testkit.Until(t, "the others are down", func() bool { return !survivor.Alive(2) && !survivor.Alive(3) })
		for i := 1; i < 3; i++ {
			c.dirs[i] = t.TempDir()
			c.start(i)
		}
		testkit.Until(t, "the disks are reported", func() bool { return len(survivor.Voting().EmptyDisks) == 2 })

		time.Sleep(10 * time.Second) // simulated
		if leader, ok := survivor.Leader(topic.ID, 0); ok {
			t.Errorf("broker %d is named as the leader", leader.Node)
		}
	})
}
