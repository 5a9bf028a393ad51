package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
)

// reserveFloor is the free space of a smallDisk below which a follower stores no records at all.
const reserveFloor = 1 << 27

// fullCluster is a sleepyCluster in which the disk of broker 3 can fill up.
type fullCluster struct {
	*sleepyCluster
	disk *smallDisk
}

func newFullCluster(t *testing.T) fullCluster {
	disk := &smallDisk{FS: vfs.OS()}
	disk.free.Store(muchRoom)
	return fullCluster{disk: disk, sleepyCluster: newSleepyCluster(t, 3, func(o *Options) {
		if o.NodeID == 3 {
			o.FS = disk
		}
	})}
}

func (c fullCluster) fill(free int64) {
	c.t.Helper()
	c.disk.free.Store(free)
	testkit.Until(c.t, "the rest of the disk is reserved", c.nodes[2].disk.Reserved().Load)
}

func (c fullCluster) follower(topic *meta.Topic) *partition.Partition {
	c.t.Helper()
	p, ok := c.nodes[2].Partition(topic.ID, 0)
	if !ok {
		c.t.Fatal("broker 3 has no replica")
	}
	return p
}

// Rule 14: a full follower stores the committed records that it lacks if commands cannot be committed without it.
func TestRule14FullFollowerUnblocksCommands(t *testing.T) {
	t.Parallel()
	for _, lost := range []int{1, 2} { // the leader, and the other follower
		t.Run(fmt.Sprint("without broker ", lost), func(t *testing.T) {
			awakeAndAsleep(t, func(t *testing.T, state sleepState) {
				c := newFullCluster(t)
				topic := c.written("t")
				setSleepTime(t, c.nodes[0], time.Hour)
				c.fill(lastRoom)
				produceOne(t, c.nodes, topic, 0, "second")
				time.Sleep(5 * time.Second)
				state.enter(t, c.nodes, topic)
				if end := c.follower(topic).Status().LogEnd; end != 1 {
					t.Fatalf("the full follower has %d records before it is needed", end)
				}
				c.kill(lost - 1)
				deleteRecords(t, c.live(), topic, 2)
			})
		})
	}
}

// Rule 14: a backlog that does not fit leaves the reserve to other partitions. It is resent as soon as there is space.
func TestRule14BacklogMustFit(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newFullCluster(t)
		large, small := c.written("large"), c.written("small")
		setSleepTime(t, c.nodes[0], time.Hour)
		c.fill(reserveFloor + 50_000)
		produce(t, c.nodes, large, 0, 2)
		produceOne(t, c.nodes, small, 0, "second")
		time.Sleep(time.Second)
		c.kill(0)
		time.Sleep(22 * time.Second) // the longest pause between two attempts has just begun
		deleteRecords(t, c.live(), small, 2)
		if end := c.follower(large).Status().LogEnd; end != 1 {
			t.Fatalf("the full follower has %d records of a backlog that does not fit", end)
		}
		c.disk.free.Store(muchRoom)
		time.Sleep(2 * c.nodes[2].timing.Disk)
		if end := c.follower(large).Status().LogEnd; end != 3 {
			t.Errorf("the follower has space, but only %d records", end)
		}
	})
}

// Rule L6: a group sleeps without a full follower, which still deletes old segments and catches up when it has space.
func TestRuleL6GroupSleepsWithoutAFullFollower(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newFullCluster(t)
		topic := placed(t, c.nodes[0], "t", 1, 2, 3)
		setConfigs(t, c.nodes[0], "t", "segment.bytes", "1048576")
		produce(t, c.nodes, topic, 0, 12)
		c.untilAsleep(topic)
		staysAsleep := func(when string) {
			t.Helper()
			c.untilAsleep(topic)
			before := c.wakes()
			time.Sleep(30 * time.Second) // longer than Raft's election timer
			inSync, end := c.nodes[0].InSync(topic.ID, 0), c.follower(topic).Status().LogEnd
			if wakes := c.wakes() - before; wakes > 0 || slices.Contains(inSync, 3) || end != 12 {
				t.Fatalf("%s: %d wakes, in sync %v, %d records on the full disk", when, wakes, inSync, end)
			}
		}
		c.fill(lastRoom)
		produceOne(t, c.nodes, topic, 0, "rejected")
		staysAsleep("after a write")
		deleteRecords(t, c.nodes, topic, 10)
		staysAsleep("after a deletion")
		if c.follower(topic).Group().FirstIndex() == 1 {
			t.Error("the full follower has deleted no segment")
		}
		votes := c.nodes[2].store.Votes().Replica(topic.Partitions[0].Replicas[2].ID)
		if at := partition.SavedSleepPoint(votes); at != nil {
			t.Errorf("the full follower has saved a point that its log does not reach: %+v", at)
		}
		c.disk.free.Store(muchRoom)
		testkit.Until(t, "the follower has caught up", func() bool {
			return c.follower(topic).HighWatermark() == 13 && len(c.nodes[0].InSync(topic.ID, 0)) == 3
		})
		c.untilAsleep(topic)
	})
}
