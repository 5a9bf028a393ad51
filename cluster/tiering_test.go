package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/upkeep"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// tieredCluster is a cluster whose brokers share an object store, and whose disks report the free space that a test
// sets.
type tieredCluster struct {
	*sleepyCluster
	store *remotetest.Faulty
	disk  *smallDisk
	want  []string // the values of partition 0
}

func newTieredCluster(t *testing.T, brokers int) *tieredCluster {
	c := &tieredCluster{store: remotetest.NewFaulty(&remotetest.Memory{}), disk: &smallDisk{FS: vfs.OS()}}
	c.disk.free.Store(muchRoom)
	var id atomic.Value
	id.Store("")
	c.sleepyCluster = newSleepyCluster(t, brokers, func(o *Options) {
		o.Remote = remote.NewClient(c.store, remote.Options{ClusterID: func() string { return id.Load().(string) }})
		o.FS, o.Timing.Disk = c.disk, 50*time.Millisecond
	})
	id.Store(c.nodes[0].ClusterID())
	testkit.Must(t, c.nodes[0].Remote().CreateMarker(t.Context()))
	return c
}

func tieredSpec(on ...int32) admin.TopicSpec {
	return admin.TopicSpec{
		Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: on},
		Configs: map[string]string{config.RemoteStorageEnable: "true", "segment.bytes": "524288"},
	}
}

// write appends records of which each fills a segment.
func (c *tieredCluster) write(topic *meta.Topic, records int) {
	c.t.Helper()
	for range records {
		c.want = append(c.want, fmt.Sprint(len(c.want), strings.Repeat("x", 300<<10)))
		produceOne(c.t, c.live(), topic, 0, c.want[len(c.want)-1])
	}
}

// untilReplicas waits until all replicas of partition 0 satisfy a condition.
func (c *tieredCluster) untilReplicas(topic *meta.Topic, what string, ok func(partition.Status) bool) {
	c.t.Helper()
	testkit.Until(c.t, what, func() bool {
		return !slices.ContainsFunc(c.live(), func(n *Node) bool {
			p, has := n.Partition(topic.ID, 0)
			return has && !ok(p.Status())
		})
	})
}

// tiering adds up the status of all brokers.
func (c *tieredCluster) tiering() (sum upkeep.TieringStatus) {
	for _, n := range c.live() {
		s := n.Tiers.Tiering()
		sum.Objects += s.Objects
		sum.PendingBytes += s.PendingBytes
		sum.UploadError += s.UploadError
	}
	return sum
}

func TestTieredTopicSurvivesAnOutageAndMovesItsTail(t *testing.T) {
	testbed.Simulate(t, testTieredTopicSurvivesAnOutageAndMovesItsTail)
}

func testTieredTopicSurvivesAnOutageAndMovesItsTail(t *testing.T) {
	c := newTieredCluster(t, 3)
	topic := createTopic(t, c.nodes[0], tieredSpec(1, 2))

	c.store.Set(remotetest.Fault{Err: remote.ErrFull})
	setConfigs(t, c.nodes[0], "t", "local.retention.bytes", "0")
	c.write(topic, 5)
	testkit.Until(t, "the status names the cause", func() bool {
		s := c.tiering()
		return strings.Contains(s.UploadError, remote.ErrFull.Error()) && s.PendingBytes >= 4*300<<10
	})
	c.untilAsleep(topic) // failed uploads do not keep it awake
	c.untilReplicas(topic, "all segments are kept", func(s partition.Status) bool { return s.LocalStart == 0 })

	c.store.Set(remotetest.Fault{})
	c.untilReplicas(topic, "the segments are evicted", func(s partition.Status) bool { return s.LocalStart == 4 })
	testkit.Until(t, "the status is clear", func() bool {
		s := c.tiering()
		return s.UploadError == "" && s.PendingBytes == 0 && s.Objects == 4
	})

	setConfigs(t, c.nodes[0], "t", "local.retention.bytes", "-2")
	testkit.Until(t, "all brokers have the setting", func() bool {
		return !slices.ContainsFunc(c.nodes[:2], func(n *Node) bool {
			p, ok := n.Partition(topic.ID, 0)
			return !ok || p.Config().Tier.LocalBytes == 0
		})
	})
	c.write(topic, 3)
	c.untilReplicas(topic, "the new segments are uploaded", func(s partition.Status) bool { return s.TieredEnd == 7 })
	testkit.Until(t, "each local segment has its checkpoint", func() bool {
		return !slices.ContainsFunc(c.nodes[:2], func(n *Node) bool {
			p, ok := n.Partition(topic.ID, 0)
			return !ok || len(p.Checkpoints()) < 4
		})
	})
	reassign(t, c.nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{3}}, true)
	reassigned(t, c.nodes, topic, 0, 3)
	if s := c.untilLedBy(topic, 3).Status(); s.LocalStart != 7 || s.LogStart != 0 {
		t.Errorf("the new replica has copied more than the active segment: %+v", s)
	}
	holds(t, c.nodes, topic, 0, c.want)
}

func TestSleepingTieredReplicasMakeRoomWithoutWaking(t *testing.T) {
	testbed.Simulate(t, testSleepingTieredReplicasMakeRoomWithoutWaking)
}

func testSleepingTieredReplicasMakeRoomWithoutWaking(t *testing.T) {
	c := newTieredCluster(t, 1)
	topic := createTopic(t, c.nodes[0], tieredSpec(1))
	c.write(topic, 4)
	c.untilReplicas(topic, "the segments are uploaded", func(s partition.Status) bool { return s.TieredEnd == 3 })
	c.untilAsleep(topic)
	wakes := c.wakes()
	if s := c.untilLedBy(topic, 1).Status(); s.LocalStart != 0 {
		t.Fatalf("segments were evicted from a disk with much space: %+v", s)
	}
	c.disk.free.Store(2 << 30)
	c.untilReplicas(topic, "the segments are evicted", func(s partition.Status) bool { return s.LocalStart == 3 })
	holds(t, c.nodes, topic, 0, c.want)
	if c.wakes() != wakes || c.nodes[0].DiskFull(1) {
		t.Errorf("%d wakes; the disk is full: %v", c.wakes()-wakes, c.nodes[0].DiskFull(1))
	}

	off := map[string]*string{config.RemoteStorageEnable: new("false")}
	if err := c.nodes[0].Admin.AlterConfigs(ctxFor(t), admin.ResourceTopic, "t", off, false); err == nil {
		t.Error("tiering was disabled without a confirmation")
	}
	setConfigs(t, c.nodes[0], "t", config.RemoteStorageEnable, "false", "remote.log.delete.on.disable", "true")
	c.untilReplicas(topic, "the list is dropped", func(s partition.Status) bool {
		return s.LogStart == 3 && s.TieredEnd == 0
	})
}

// Writes are rejected, so the active segment never fills.
func TestFullDisksUploadTheirActiveSegments(t *testing.T) {
	testbed.Simulate(t, testFullDisksUploadTheirActiveSegments)
}

func testFullDisksUploadTheirActiveSegments(t *testing.T) {
	c := newTieredCluster(t, 1)
	topic := createTopic(t, c.nodes[0], tieredSpec(1))
	c.write(topic, 2)
	c.untilReplicas(topic, "the segment is uploaded", func(s partition.Status) bool { return s.TieredEnd == 1 })
	c.disk.free.Store(noRoom)
	c.untilReplicas(topic, "all records are evicted", func(s partition.Status) bool { return s.LocalStart == 2 })
	holds(t, c.nodes, topic, 0, c.want)
}

func TestTieringNeedsAnObjectStore(t *testing.T) {
	testbed.Simulate(t, testTieringNeedsAnObjectStore)
}

func testTieringNeedsAnObjectStore(t *testing.T) {
	c := newSleepyCluster(t, 1, nil)
	_, errs := c.nodes[0].Admin.CreateTopics(ctxFor(t), []admin.TopicSpec{tieredSpec(1)}, false)
	if _, ok := errors.AsType[*meta.Error](errs[0]); !ok || !strings.Contains(errs[0].Error(), "balsa.remote.url") {
		t.Errorf("the result is %v", errs[0])
	}
}

func TestReplacedStoreIsFilledAgain(t *testing.T) {
	testbed.Simulate(t, testReplacedStoreIsFilledAgain)
}

func testReplacedStoreIsFilledAgain(t *testing.T) {
	c := newTieredCluster(t, 1)
	n := c.nodes[0]
	topic := createTopic(t, n, tieredSpec(1))
	c.write(topic, 4)
	c.untilReplicas(topic, "the segments are uploaded", func(s partition.Status) bool { return s.TieredEnd == 3 })
	objects := c.untilLedBy(topic, 1).Tier().Objects()
	replace := func() {
		testkit.Must(t, c.store.Delete(t.Context(), remote.MarkerName(n.ClusterID())))
		for _, o := range objects {
			testkit.Must(t, c.store.Delete(t.Context(), o.Key()))
		}
		if err := n.Remote().Get(t.Context(), objects[0].Key(), 0, []byte{0}); !errors.Is(err, remote.ErrNoMarker) {
			t.Fatalf("without the marker, a download gives %v", err)
		}
		time.Sleep(2 * time.Second)
		testkit.Must(t, n.Remote().CreateMarker(t.Context()))
		testkit.Must(t, n.Remote().Probe(t.Context(), 1))
	}
	replace()
	testkit.Until(t, "the objects are back", func() bool {
		return !slices.ContainsFunc(objects, func(o tiered.Object) bool {
			return tiered.Verify(t.Context(), c.store, &o) != nil
		})
	})
	testkit.Must(t, c.store.Delete(t.Context(), objects[1].Key()))
	setConfigs(t, n, "t", "local.retention.bytes", "0")
	c.untilReplicas(topic, "the segments are evicted", func(s partition.Status) bool { return s.LocalStart == 3 })
	holds(t, c.nodes, topic, 0, c.want)

	c.store.SetHook(func(_ remote.Op, name string) (f remotetest.Fault) {
		if name == objects[0].Key() {
			f.Err = remote.ErrRefused
		}
		return f
	})
	testkit.Must(t, n.Tiers.RepairTiered(t.Context(), map[string]bool{objects[0].Key(): true}))
	if d := n.Tiers.Tiering().Damaged; len(d) != 1 || n.Remote().Health().Cause != "" {
		t.Errorf("with an archived object, the damage is %+v, and the store is %+v", d, n.Remote().Health())
	}
	c.store.SetHook(nil)
	testkit.Until(t, "the damage is forgotten", func() bool { return len(n.Tiers.Tiering().Damaged) == 0 })

	replace()
	testkit.Until(t, "the loss is reported without a reader", func() bool { return len(n.Tiers.Tiering().Damaged) == 3 })
}
