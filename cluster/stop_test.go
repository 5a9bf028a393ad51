package cluster

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// strictCluster has a partition with min.insync.replicas=3, which broker 1 leads.
type strictCluster struct {
	*testing.T
	nodes  []*Node
	dir    string // of broker 3
	leader *partition.Partition
}

func newStrictCluster(t *testing.T) *strictCluster {
	c := &strictCluster{T: t, dir: t.TempDir()}
	c.start(1, t.TempDir())
	c.start(2, t.TempDir())
	c.start(3, c.dir)
	waitReady(t, c.nodes...)

	topic := createTopic(t, c.nodes[0], admin.TopicSpec{
		Name: "strict", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1, 2, 3}},
		Configs: map[string]string{"min.insync.replicas": "3"},
	})
	c.leader, _ = c.nodes[0].Partition(topic.ID, 0)
	testkit.UntilOK(t, "a write succeeds", func() error { return c.write(-1) })
	return c
}

func (c *strictCluster) start(id int32, dir string) {
	var join []string
	if len(c.nodes) > 0 {
		_, gossip := c.nodes[0].Addresses()
		join = append(join, gossip)
	}
	settings := timing.Settings{Repeat: 10 * time.Second}
	c.nodes = append(c.nodes[:id-1], timedNode(c.T, id, dir, 3, settings, join...))
}

func (c *strictCluster) write(acks int16) error {
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte("value"))
	return c.leader.Append(b.Build(), acks, time.Minute).Result().Err
}

func TestStoppedBrokerIsNotInSyncUntilItHasCaughtUp(t *testing.T) {
	for name, missed := range map[string]int{"idle": 0, "with missed records": 5} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			c := newStrictCluster(t)
			testkit.Must(t, c.nodes[2].Close(ctxFor(t)))
			time.Sleep(100 * time.Millisecond)
			if err := c.write(-1); !errors.Is(err, partition.ErrNotEnoughReplicas) {
				t.Fatalf("a write after a follower's stop returned %v, want %v", err, partition.ErrNotEnoughReplicas)
			}
			for range missed {
				testkit.Must(t, c.write(1))
			}

			// The delay leaves time between the follower's return and its first answer.
			c.start(3, c.dir)
			leaderIP, _, _ := net.SplitHostPort(c.nodes[0].Image().Brokers[1].ClusterAddr)
			address, _ := c.nodes[2].Addresses()
			followerIP, _, _ := net.SplitHostPort(address)
			testbed.Network(t).Delay(leaderIP, followerIP, 50*time.Millisecond)

			began := time.Now()
			testkit.Until(t, "the follower is in sync", func() bool { return len(c.leader.Followers().InSync()) == 3 })
			backlogs, err := c.leader.Followers().Backlogs()
			testkit.Must(t, err)
			for _, b := range backlogs {
				if b.Bytes > 0 {
					t.Errorf("replica %s counts as in sync and lacks %d bytes, want none", b.Replica, b.Bytes)
				}
			}
			testkit.Must(t, c.write(-1))
			if took := time.Since(began); took > 3*time.Second {
				t.Errorf("writes resumed %v after the follower's start, want no wait for a periodic request", took)
			}
		})
	}
}

// A connection may break only briefly, and writes then wait instead of failing.
func TestKilledBrokerStaysInSyncForTheLagTime(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newStrictCluster(t)
		c.nodes[2].Kill()
		time.Sleep(time.Second)
		if inSync := c.leader.Followers().InSync(); len(inSync) != 3 {
			t.Errorf("a second after a crash, %v are in sync, want all three", inSync)
		}
	})
}
