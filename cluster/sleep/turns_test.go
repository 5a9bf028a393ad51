package sleep_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// These tests check the order in which replicas are woken. The other tests of sleeping clusters are in package cluster.

func TestIdleLeadersYieldToABacklogOnce(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, 1, 24*time.Hour, timing.Settings{})
		idle, s := c.create("idle", 1), c.sleeper()
		c.produce(idle)
		if s.Yields() {
			t.Error("a leader has yielded without a backlog")
		}

		s.WithBacklog(func() { c.untilAsleep(idle) })
		c.produce(idle)
		s.WithBacklog(func() {
			if s.Yields() {
				t.Error("the leader has yielded again")
			}
		})
	})
}

func TestClientsDoNotStarveBackgroundWork(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := startCluster(t, 1, soon, timing.Settings{}).sleeper()
		for _, size := range s.WindowLimits() {
			if !s.AdmitsBackground(size, size, 0) {
				t.Errorf("%d elections for clients leave no room for a repair", size)
			}
			if s.AdmitsBackground(size, size, size/2) {
				t.Errorf("background work may take more than half of %d elections", size)
			}
		}
	})
}

// Groups that were woken to change their members sleep again at once, which admits the next ones.
func TestBackgroundWorkTakesTurns(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, 2, 24*time.Hour, timing.Settings{})
		topics := []*meta.Topic{c.create("a", 1), c.create("b", 1), c.create("c", 1)}
		c.sleeper().SetMaxElections(1)
		for _, topic := range topics {
			c.reassign(topic, 1, 2)
		}
		for _, topic := range topics {
			c.untilReplicatedOnAll(topic)
			c.untilAsleep(topic)
		}

		// A replica that has joined its group wakes like the initial ones.
		joined, _ := c.nodes[1].Partition(topics[0].ID, 0)
		c.produce(topics[0])
		testkit.Must(t, joined.Err())
	})
}

// The mover declines all partitions while a new broker is starting, so they queue for a wake. They must leave that
// queue when they are offered again, not only when their batch begins.
func TestDeclinedSleepingMovesAreReconsidered(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const roundPause = time.Second
		c := startCluster(t, 4, soon, timing.Settings{MemberPause: roundPause})
		waiting, moving := c.create("waiting", 1, 2, 3), c.create("moving", 1, 2, 3)
		c.produce(waiting)
		c.produce(moving)
		c.untilAsleep(waiting)
		c.untilAsleep(moving)

		// Occupy the mover.
		c.reassign(moving, 1, 2, 4)
		testkit.Until(t, "the log is copied", func() bool {
			_, ok := c.nodes[3].Partition(moving.ID, 0)
			return ok
		})

		r, _ := c.replicas().Find(meta.PartitionKey{Topic: waiting.ID})
		c.sleeper().MarkQueued(r)
		c.reassign(waiting, 1, 2, 4)
		time.Sleep(roundPause)
		if c.sleeper().Queued(r) {
			t.Error("the partition waits for the mover and for a wake")
		}
	})
}

// soon is an idle time after which partitions sleep during a test.
const soon = 100 * time.Millisecond

// testCluster is a cluster whose topics have one partition each.
type testCluster struct {
	t     *testing.T
	nodes []*cluster.Node
}

func startCluster(t *testing.T, brokers int, idleTime time.Duration, times timing.Settings) *testCluster {
	t.Helper()
	c := &testCluster{t: t}
	for i := range brokers {
		c.nodes = append(c.nodes, clustertest.Start(t, cluster.Options{
			NodeID: int32(i + 1), BootstrapExpect: brokers, Join: clustertest.Join(c.nodes...), Timing: times,
			Config: testbed.Config(t, map[string]string{"balsa.replica.sleep.ms": fmt.Sprint(idleTime.Milliseconds())}),
		}))
	}
	clustertest.WaitReady(t, c.nodes...)
	return c
}

// replicas and sleeper return the parts of broker 1.
func (c *testCluster) replicas() *replica.Table { return c.nodes[0].Repair.Replicas }
func (c *testCluster) sleeper() *sleep.Sleeper  { return c.nodes[0].Sleeper() }

func (c *testCluster) create(name string, on ...int32) *meta.Topic {
	c.t.Helper()
	spec := admin.TopicSpec{Name: name, Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: on}}
	topics, errs := c.nodes[0].Admin.CreateTopics(c.t.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(c.t, errs[0])
	return topics[0]
}

func (c *testCluster) reassign(topic *meta.Topic, to ...int32) {
	c.t.Helper()
	testkit.UntilOK(c.t, "the reassignment is accepted", func() error {
		return c.nodes[0].Admin.Reassign(c.t.Context(), true, admin.Reassignment{Topic: topic.Name, Nodes: to})[0]
	})
}

func (c *testCluster) produce(topic *meta.Topic) {
	c.t.Helper()
	testkit.Until(c.t, "a record is stored", func() bool {
		leader, ok := c.nodes[0].Leader(topic.ID, 0)
		if !ok {
			return false
		}
		var b record.Builder
		b.Add(time.Now().UnixMilli(), nil, []byte("x"))
		p, ok := c.nodes[leader.Node-1].Partition(topic.ID, 0)
		return ok && p.Append(b.Build(), -1, 10*time.Second).Result().Err == nil
	})
}

// untilAsleep waits until no replica runs, and every broker knows the topic's stand-in.
func (c *testCluster) untilAsleep(topic *meta.Topic) {
	c.t.Helper()
	testkit.Until(c.t, "all replicas sleep", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *cluster.Node) bool {
			s := n.Status()
			return s.Awake > 0 || s.Opening > 0 || !n.Asleep(topic.ID, 0)
		})
	})
}

// untilReplicatedOnAll waits until every broker has a replica of the topic that votes, and no move is in progress.
func (c *testCluster) untilReplicatedOnAll(topic *meta.Topic) {
	c.t.Helper()
	testkit.Until(c.t, "all brokers have a voter", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *cluster.Node) bool {
			_, mp, _ := n.Image().Lookup(topic.ID, 0)
			p, ok := n.Partition(topic.ID, 0)
			return !ok || mp.Reassign != nil || len(mp.Replicas) != len(c.nodes) || p.Err() != nil ||
				len(p.Status().Voters) != len(c.nodes)
		})
	})
}
