package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
)

// roundPause separates the rounds of a sleeping move, so that a test can act between them.
const roundPause = time.Second

func withRoundPause(o *Options) { o.Timing.MemberPause = roundPause }

// withoutWakes runs a function, and fails the test if a replica wakes during it or soon afterwards.
func (c *sleepyCluster) withoutWakes(f func()) {
	c.t.Helper()
	before := c.wakes()
	f()
	time.Sleep(30 * time.Second)
	if woken := c.wakes() - before; woken != 0 {
		c.t.Errorf("%d replicas were woken", woken)
	}
	for _, n := range c.live() {
		if s := n.Status(); s.Awake > 0 || len(s.Failed) > 0 {
			c.t.Errorf("broker %d has %d running replicas, and the failures %v", n.self, s.Awake, s.Failed)
		}
	}
}

// spread creates a topic on the given brokers, and writes a record to every second partition.
func (c *sleepyCluster) spread(partitions int32, on ...int32) *meta.Topic {
	c.t.Helper()
	spec := admin.TopicSpec{Name: "spread", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{}}
	for i := range partitions {
		first := int(i) % len(on)
		spec.Assignment[i] = slices.Concat(on[first:], on[:first])
	}
	topic := createTopic(c.t, c.nodes[0], spec)
	for i := int32(0); i < partitions; i += 2 {
		produceOne(c.t, c.nodes, topic, i, fmt.Sprint(i))
	}
	c.untilAsleep(topic)
	return topic
}

// holdsSpread checks the records of spread, and that each partition accepts another.
func (c *sleepyCluster) holdsSpread(topic *meta.Topic) {
	c.t.Helper()
	for i := range int32(len(topic.Partitions)) {
		want := []string{fmt.Sprint(i), "next"}[i%2:]
		produceOne(c.t, c.live(), topic, i, "next")
		holds(c.t, c.live(), topic, i, want)
	}
}

func TestSleepingPartitionsMoveWithoutWaking(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 5, nil)
		topic := c.spread(2, 1, 2, 3)
		c.withoutWakes(func() {
			for _, to := range [][]int32{{4, 2, 3}, {4, 5, 1}, {2}, {3}, {1, 2, 3, 4, 5}, {5, 3, 1}} {
				for i := range int32(2) {
					reassign(t, c.nodes[0], admin.Reassignment{Topic: topic.Name, Partition: i, Nodes: to}, true)
					reassigned(t, c.nodes, topic, i, to...)
				}
				c.untilLedBy(topic, to[0])
				if inSync := c.nodes[to[0]-1].InSync(topic.ID, 0); !slices.Equal(inSync, to) {
					t.Errorf("%v are in sync after a move to %v", inSync, to)
				}
			}
		})
		for i := range c.nodes {
			c.kill(i)
		}
		c.startAll()
		c.holdsSpread(topic)
	})
}

func TestReplacedDiskWakesNothing(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 3, nil)
		topic := c.spread(12, 1, 2, 3)
		c.kill(0)
		c.dirs[0] = t.TempDir()
		c.withoutWakes(func() {
			c.start(0)
			waitReady(t, c.nodes...)
			whole(t, c.nodes, topic)
		})
		c.kill(1) // the new replicas must vote, and have the records
		c.holdsSpread(topic)
	})
}

// Small, sleeping partitions move together, whatever balsa.decommission.moves says of the others.
func TestDecommissionMovesSleepingPartitionsTogether(t *testing.T) {
	for _, dead := range []bool{false, true} {
		testbed.SimulateCase(t, fmt.Sprint("dead=", dead), func(t *testing.T) {
			c := newSleepyCluster(t, 4, withRoundPause)
			topic, n := c.spread(30, 4, 2, 3), c.nodes[0]
			if dead {
				c.kill(3)
				testkit.Until(t, "the broker is fenced", func() bool { return n.Image().Brokers[4].Fenced })
			}
			c.withoutWakes(func() {
				accepted(t, func() error { return n.Admin.Decommission(ctxFor(t), 4, false) })
				testkit.Until(t, "all partitions move at once", func() bool {
					return n.Image().ReplicaCounts(4).Removing == 30
				})
				testkit.Until(t, "the broker is retired", func() bool { return n.Image().Brokers[4] == nil })
			})
			c.nodes = c.nodes[:3]
			c.holdsSpread(topic)
		})
	}
}

func TestLongLogsWakeToMove(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, nil)
		topic, value := placed(t, c.nodes[0], "t", 1, 2, 3), strings.Repeat("x", moves.MaxSleepingLog/2)
		produceOne(t, c.nodes, topic, 0, value)
		produceOne(t, c.nodes, topic, 0, value)
		c.untilAsleep(topic)
		reassign(t, c.nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 4}}, false)
		reassigned(t, c.nodes, topic, 0, 1, 2, 4)
		if moved := c.nodes[0].Status().MovedAsleep; moved != 0 {
			t.Errorf("%d partitions were moved in one request", moved)
		}
	})
}

func TestSleepingMovesAreThrottled(t *testing.T) {
	for _, side := range []string{"leader", "follower"} {
		testbed.SimulateCase(t, side, func(t *testing.T) {
			c := newSleepyCluster(t, 4, nil)
			topic, n := c.written("t"), c.nodes[0]
			setConfigs(t, n, "t", side+".replication.throttled.replicas", "*")
			rates(t, c.nodes, 1<<20, 1<<20)
			c.withoutWakes(func() {
				reassign(t, n, admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 4}}, false)
				reassigned(t, c.nodes, topic, 0, 1, 2, 4)
			})
			sent, _ := n.throttler.Granted()
			if _, got := c.nodes[3].throttler.Granted(); sent+got == 0 {
				t.Error("the copy was not counted")
			}

			rates(t, c.nodes, 0, 0)
			reassign(t, n, admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 3}}, false)
			time.Sleep(30 * time.Second)
			if p, ok := c.nodes[2].Partition(topic.ID, 0); ok && p.HighWatermark() > 0 {
				t.Error("the log was copied at a rate of 0")
			}
			rates(t, c.nodes, 1<<20, 1<<20)
			reassigned(t, c.nodes, topic, 0, 1, 2, 3)
		})
	}
}

// beginMove starts moving a sleeping partition from broker 3 to broker 4, and returns when the copy exists.
func (c *sleepyCluster) beginMove() (topic *meta.Topic, joiner *partition.Partition) {
	c.t.Helper()
	return c.beginMoveOf(c.written("t"), 1, 2, 4)
}

func (c *sleepyCluster) beginMoveOf(topic *meta.Topic, to ...int32) (_ *meta.Topic, joiner *partition.Partition) {
	c.t.Helper()
	reassign(c.t, c.nodes[0], admin.Reassignment{Topic: topic.Name, Nodes: to}, false)
	testkit.Until(c.t, "the log is copied", func() (ok bool) {
		joiner, ok = c.nodes[3].Partition(topic.ID, 0)
		return ok
	})
	return topic, joiner
}

// Rule L2: the others may still be in the old term when a stand-in has voted for another broker's change.
func TestRuleL2StandInCountsItsOwnTerm(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 3, nil)
		p := c.untilLedBy(c.written("t"), 1)
		at := p.Sleep().Point()
		steps := [][]partition.Replica{at.Voters}
		change := &partition.VoterChange{From: at, Term: at.Term + 1, Leader: 2, Steps: steps}
		testkit.Must(t, p.Sleep().Vote(change))
		if err := p.VerifyLeader(ctxFor(t)); err == nil && p.Sleep().Point() == at {
			t.Error("the stand-in has confirmed a term that it has left")
		}
	})
}

// A partition's only replica keeps working if the new broker dies after its vote.
func TestSleepingMoveOutlivesItsTarget(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, withRoundPause)
		topic, joiner := c.beginMoveOf(placed(t, c.nodes[0], "t", 1), 4)
		testkit.Until(t, "the new replica has voted", joiner.Sleep().Changing)
		time.Sleep(roundPause / 2)
		c.kill(3)
		time.Sleep(10 * roundPause)
		produceOne(t, c.live(), topic, 0, "first")
	})
}

// The new broker dies after the first step, so an elected leader must finish the move. The new replica returns when
// the group sleeps again.
func TestRuleL9SleepingMoveNeedsEveryReplica(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, withRoundPause)
		topic, joiner := c.beginMove()
		copied := joiner.Group().LastIndex()
		testkit.Until(t, "the first step is stored", func() bool { return joiner.Group().LastIndex() > copied })
		time.Sleep(roundPause / 2)
		c.kill(3)
		time.Sleep(10 * roundPause)
		if moved := c.nodes[0].Status().MovedAsleep; moved != 0 {
			t.Fatal("the move was completed without its new replica")
		}
		produceOne(t, c.live(), topic, 0, "second")
		c.untilAsleep(topic)
		c.start(3)
		testkit.Until(t, "the new replica is in sync", func() bool { return len(c.nodes[0].InSync(topic.ID, 0)) == 3 })
		reassigned(t, c.nodes, topic, 0, 1, 2, 4)
		holds(t, c.nodes, topic, 0, []string{"first", "second"})
	})
}

// The new broker dies with its copy, and is promoted by an elected leader that has not noticed. When it returns to the
// sleeping group, its own log does not name it as a voter.
func TestRuleL6ReplicaThatMissedItsPromotion(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, withRoundPause)
		topic, _ := c.beginMove()
		c.kill(3)
		r, _ := c.nodes[0].Image().TopicByID(topic.ID).Partitions[0].OnNode(4)
		wake(t, c.live(), topic)
		_, leader := leaderOf(t, c.live(), topic, 0)
		id := replica.InRaft(r).ServerID()
		testkit.Must(t, leader.Group().Raft().AddVoter(id, raft.ServerAddress(id), 0, 0).Error())
		reassigned(t, c.live(), topic, 0, 1, 2, 4)
		c.untilAsleep(topic)
		c.start(3)
		testkit.Until(t, "the new replica is in sync", func() bool { return len(c.nodes[0].InSync(topic.ID, 0)) == 3 })
	})
}

func TestRuleL10SleepingMoveFollowsACancellation(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, withRoundPause)
		topic, joiner := c.beginMove()
		copied := joiner.Group().LastIndex()
		reassign(t, c.nodes[0], admin.Reassignment{Topic: "t"}, false)
		reassigned(t, c.nodes, topic, 0, 1, 2, 3)
		if joiner.Group().LastIndex() != copied {
			t.Error("the replica was added after the cancellation")
		}
		holds(t, c.nodes, topic, 0, []string{"first"})
	})
}

// changedDuringVote is metadata in which a move has been cancelled, which only a reading after the vote reveals.
type changedDuringVote struct {
	moves.Metadata
	voter     *partition.Partition
	cancelled *meta.Image
}

func (m changedDuringVote) LatestImage(ctx context.Context) (*meta.Image, error) {
	if m.voter.Sleep().Changing() {
		return m.cancelled, nil
	}
	return m.Metadata.LatestImage(ctx)
}

// No replica has heard of the cancellation, so all of them would store the steps.
func TestRuleL10SleepingMoveReadsMetadataAfterTheVotes(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, nil)
		topic, n := c.written("t"), c.nodes[0]
		n.sleepMover.Metadata = changedDuringVote{n.sleepMover.Metadata, c.untilLedBy(topic, 1), n.Image()}

		reassign(t, n, admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 4}}, false)
		reassigned(t, c.nodes, topic, 0, 1, 2, 4)
		if n.Status().MovedAsleep != 0 {
			t.Error("the steps were taken although the latest metadata had another target")
		}
	})
}

// A move that is cancelled while it waits for its batch needs no wake either.
func TestCancelledSleepingMoveWakesNothing(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, withRoundPause)
		waiting := c.written("waiting")
		first, _ := c.beginMove()
		c.withoutWakes(func() {
			reassign(t, c.nodes[0], admin.Reassignment{Topic: "waiting", Nodes: []int32{1, 2, 4}}, false)
			reassign(t, c.nodes[0], admin.Reassignment{Topic: "waiting"}, false)
			reassigned(t, c.nodes, first, 0, 1, 2, 4)
			reassigned(t, c.nodes, waiting, 0, 1, 2, 3)
		})
	})
}

// The replicas wake by themselves if the broker that directs their change dies.
func TestAbandonedSleepingMoveContinues(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 4, withRoundPause)
		topic, joiner := c.beginMove()
		copied := joiner.Group().LastIndex()
		testkit.Until(t, "the first step is stored", func() bool { return joiner.Group().LastIndex() > copied })
		c.kill(0)
		reassigned(t, c.live(), topic, 0, 1, 2, 4)
		holds(t, c.live(), topic, 0, []string{"first"})
	})
}

// A broker that answers too late ends only its own moves. The others in the batch wake nothing.
func TestSlowBrokerEndsOnlyItsOwnSleepingMoves(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		var hung iolock.Mutex
		c := newSleepyCluster(t, 5, func(o *Options) {
			withRoundPause(o)
			if o.NodeID == 5 {
				o.VoteStore = func() {
					hung.Lock()
					defer hung.Unlock()
				}
			}
		})
		slow, healthy, n := c.written("slow"), c.written("healthy"), c.nodes[0]
		c.beginMove() // the next two moves wait for this one, and so share a batch
		hung.Lock()
		reassign(t, n, admin.Reassignment{Topic: "slow", Nodes: []int32{1, 2, 5}}, false)
		reassign(t, n, admin.Reassignment{Topic: "healthy", Nodes: []int32{1, 2, 4}}, false)
		reassigned(t, c.nodes[:4], healthy, 0, 1, 2, 4)
		hung.Unlock()
		reassigned(t, c.nodes, slow, 0, 1, 2, 5)
		if moved := n.Status().MovedAsleep; moved != 2 {
			t.Errorf("%d partitions have moved asleep", moved)
		}
	})
}
