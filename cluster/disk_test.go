package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// smallDisk reports the free space that a test sets. Produce requests are rejected below 1 GiB.
type smallDisk struct {
	vfs.FS
	free atomic.Int64
}

func (d *smallDisk) Free(string) (free, total uint64, err error) {
	return uint64(d.free.Load()), 100 << 30, nil
}

const (
	muchRoom   = 10 << 30
	littleRoom = 1<<30 + 1<<27 // above the mark, and not enough to end a full disk
	noRoom     = 1 << 29
	lastRoom   = 1 << 28 // for commands alone
)

// deaf is a state machine that wants to know nothing. Partitions with one are the broker's own.
type deaf struct{}

func (deaf) Apply(segment.Entry, []byte) any { return nil }
func (deaf) Snapshot() []byte                { return nil }
func (deaf) Restore([]byte) error            { return nil }

// smallDisks starts a cluster of three with free space on every disk.
func smallDisks(t *testing.T) (nodes []*Node, disks []*smallDisk) {
	t.Helper()
	var join []string
	for id := range int32(3) {
		d := &smallDisk{FS: vfs.OS()}
		d.free.Store(muchRoom)
		n := startNode(t, Options{
			NodeID: id + 1, DataDir: t.TempDir(), FS: d, Join: join, BootstrapExpect: 3,
			Timing: timing.Settings{Disk: 10 * time.Millisecond, Rebalance: 100 * time.Millisecond},
			Machine: func(topic *meta.Topic, _ int32) partition.StateMachine {
				if topic.Name == "internal" {
					return deaf{}
				}
				return nil
			},
		})
		_, g := n.Addresses()
		nodes, disks, join = append(nodes, n), append(disks, d), append(join, g)
	}
	waitReady(t, nodes...)
	return nodes, disks
}

// known waits until every broker knows whose disk is full.
func known(t *testing.T, nodes []*Node, full ...int32) {
	t.Helper()
	testkit.Until(t, "all know whose disk is full", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			return slices.ContainsFunc(nodes, func(o *Node) bool { return n.DiskFull(o.self) != slices.Contains(full, o.self) })
		})
	})
}

// deleteRecords deletes the records of partition 0 below an offset, through its leader.
func deleteRecords(t *testing.T, nodes []*Node, topic *meta.Topic, below int64) {
	t.Helper()
	testkit.Until(t, topic.Name+": records are deleted", func() bool {
		_, p := leaderOf(t, nodes, topic, 0)
		start, err := p.DeleteRecords(ctxFor(t), below)
		return err == nil && start == below
	})
}

func appendTo(p *partition.Partition) error {
	var b record.Builder
	b.Add(1000, nil, []byte("x"))
	return p.Append(b.Build(), -1, 10*time.Second).Result().Err
}

// Rule 14: a broker whose disk is full transfers its leaderships to brokers with free space, so its partitions accept
// records again. It gets them back when it has space. If all disks are full, leaderships do not move.
func TestRule14FullLeaderHandsOver(t *testing.T) {
	testbed.Simulate(t, testRule14FullLeaderHandsOver)
}

func testRule14FullLeaderHandsOver(t *testing.T) {
	nodes, disks := smallDisks(t)
	topic := create(t, nodes[0], "t", 6, 3)
	testkit.Until(t, "broker 1 leads its part", func() bool { return leads(nodes[1], topic, 1) == 2 })
	disks[0].free.Store(noRoom)
	known(t, nodes, 1)
	for part := range int32(6) {
		produceOne(t, nodes, topic, part, "x")
	}
	elsewhere := func() bool { return leads(nodes[1], topic, 1) == 0 && led(topic, nodes...) }
	testkit.Until(t, "others lead", elsewhere)
	disks[0].free.Store(littleRoom)
	stood := nodes[0].failover.Elections.Load()
	for range 100 { // ten rounds of balancing
		// The others may transfer leadership among themselves. If one stalls, this broker may be elected and then
		// transfers it again.
		if leads(nodes[1], topic, 1) > 0 && nodes[0].failover.Elections.Load() == stood {
			t.Fatal("a leadership went back to the full disk")
		}
		time.Sleep(10 * time.Millisecond)
	}
	part := slices.IndexFunc(topic.Partitions, func(p meta.Partition) bool { return p.Replicas[0].Node == 1 })
	testkit.Until(t, "the full broker is not elected", func() bool {
		l, ok := nodes[0].Leader(topic.ID, int32(part))
		if !ok {
			return false
		}
		err := nodes[l.Node-1].balancer.ElectPreferred(ctxFor(t), topic, int32(part))
		if err == nil {
			t.Fatal("the full broker was elected")
		}
		var e *meta.Error
		return errors.As(err, &e) && e.Code == kerr.PreferredLeaderNotAvailable.Code
	})
	disks[0].free.Store(muchRoom)
	testkit.Until(t, "broker 1 leads its part again", func() bool { return leads(nodes[1], topic, 1) == 2 && led(topic, nodes...) })

	for _, d := range disks {
		d.free.Store(noRoom)
	}
	known(t, nodes, 1, 2, 3)
	testkit.Until(t, "leaderships stay where they are", func() bool { // what had begun before has ended
		won := func() (sum uint64) {
			for _, n := range nodes {
				sum += n.sleep.Publisher().Won()
			}
			return sum
		}
		before := won()
		for _, n := range nodes {
			n.balancer.DrainOnce(ctxFor(t), map[meta.PartitionKey]time.Time{})
		}
		return won() == before
	})
	nodes[2].Kill()
	testkit.Until(t, "broker 3 is missed", func() bool { return !nodes[0].Alive(3) })
	nodes[0].peers.RecordPing(9, []byte{1})
	testkit.Until(t, "one that was decommissioned is forgotten", func() bool { return !nodes[0].DiskFull(9) })
	if !nodes[0].DiskFull(3) {
		t.Error("a broker that is gone has room")
	}
}

// Rule 14: a leader accepts records only while a majority of the voters is alive and has free space. Commands that free
// space are still committed.
func TestRule14FullFollowers(t *testing.T) { testbed.Simulate(t, testRule14FullFollowers) }

func testRule14FullFollowers(t *testing.T) {
	nodes, disks := smallDisks(t)
	turnSleepOff(t, nodes) // after a sleep, a follower that was not heard is presumed to be in sync
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	testkit.Until(t, "broker 1 leads", func() bool { l, _ := nodes[0].Leader(topic.ID, 0); return l.Node == 1 })
	for range 5 {
		produceOne(t, nodes, topic, 0, "x")
	}
	p, _ := nodes[0].Partition(topic.ID, 0)
	disks[2].free.Store(noRoom)
	known(t, nodes, 3)
	produceOne(t, nodes, topic, 0, "two of three have room")
	r, _ := nodes[0].replicas.Find(meta.PartitionKey{Topic: topic.ID, Partition: 0})
	heard := r.Endpoint.Swap(nil)
	if err := appendTo(p); !errors.Is(err, partition.ErrDiskFull) {
		t.Errorf("of three, one is full and one was not heard: %v", err)
	}
	r.Endpoint.Store(heard)
	disks[1].free.Store(noRoom)
	known(t, nodes, 2, 3)
	if err := appendTo(p); !errors.Is(err, partition.ErrDiskFull) || !strings.Contains(err.Error(), "[2 3]") {
		t.Fatalf("one of three has room: %v", err)
	}
	deleteRecords(t, nodes, topic, 2)
	setConfigs(t, nodes[0], "t", "retention.ms", "1")
	testkit.Until(t, "retention makes room everywhere", func() bool {
		if _, err := p.Retain(ctxFor(t)); err != nil {
			t.Fatal(err)
		}
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			q, ok := n.Partition(topic.ID, 0)
			return !ok || q.LogStart() != 6
		})
	})
	disks[1].free.Store(muchRoom)
	known(t, nodes, 3)
	produceOne(t, nodes, topic, 0, "there is room again")
	nodes[1].Kill()
	testkit.Until(t, "broker 2 is missed", func() bool { return !nodes[0].Alive(2) })
	if err := appendTo(p); !errors.Is(err, partition.ErrDiskFull) {
		t.Errorf("of three, one is dead and one full: %v", err)
	}
	disks[2].free.Store(muchRoom)
	known(t, []*Node{nodes[0], nodes[2]})
	produceOne(t, []*Node{nodes[0], nodes[2]}, topic, 0, "two live and have room")
}

// Rule 14: retention also frees space on a follower that rejects records, although the retention command follows those
// records in the log.
func TestRule14FullFollowerMakesRoom(t *testing.T) {
	testbed.Simulate(t, testRule14FullFollowerMakesRoom)
}

func testRule14FullFollowerMakesRoom(t *testing.T) {
	nodes, disks := smallDisks(t)
	topic := createTopic(t, nodes[0], admin.TopicSpec{
		Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1, 2, 3}}, Configs: map[string]string{"segment.bytes": "1048576"},
	})
	want := produce(t, nodes, topic, 0, 12)
	sameFrames(t, nodes, topic, 0)
	disks[2].free.Store(lastRoom)
	known(t, nodes, 3)
	testkit.Until(t, "what is left is for commands", nodes[2].disk.Reserved().Load)
	testkit.Until(t, "another leads", func() bool { return leads(nodes[2], topic, 3) == 0 && led(topic, nodes...) })
	sameFrames(t, nodes, topic, 0)
	q, _ := nodes[2].Partition(topic.ID, 0)
	had := q.Status().LogEnd // an election adds entries without records
	want = append(want, produce(t, nodes, topic, 0, 1)...)
	deleteRecords(t, nodes, topic, 10)
	testkit.Until(t, "the full follower has room", func() bool { return q.Group().FirstIndex() > 1 })
	if start, end := q.LogStart(), q.Status().LogEnd; start > 10 || end != had {
		t.Errorf("its log begins at offset %d and went on from offset %d to %d", start, had, end)
	}
	disks[2].free.Store(muchRoom)
	sameFrames(t, nodes, topic, 0)
	holds(t, nodes, topic, 0, want[10:])
}

// Rule 14: a full follower keeps rejecting the records that the other replicas have committed, however long it is full.
func TestRule14FullFollowerRejectsCommittedRecords(t *testing.T) {
	testbed.Simulate(t, testRule14FullFollowerRejectsCommittedRecords)
}

func testRule14FullFollowerRejectsCommittedRecords(t *testing.T) {
	nodes, disks := smallDisks(t)
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	testkit.Until(t, "broker 1 leads", func() bool { l, _ := nodes[0].Leader(topic.ID, 0); return l.Node == 1 })
	produceOne(t, nodes, topic, 0, "x")
	sameFrames(t, nodes, topic, 0)
	disks[2].free.Store(lastRoom)
	testkit.Until(t, "what is left is for commands", nodes[2].disk.Reserved().Load)
	q, _ := nodes[2].Partition(topic.ID, 0)
	had := q.Status().LogEnd
	// Raft has resent the first record several times after the follower's patience of 2 s.
	for began := time.Now(); time.Since(began) < 6*time.Second; {
		produceOne(t, nodes, topic, 0, "y")
		time.Sleep(50 * time.Millisecond)
	}
	if end := q.Status().LogEnd; end != had {
		t.Errorf("the full follower went on from offset %d to %d", had, end)
	}
}

// Rule 14: a follower does not fill its disk completely. When another broker is lost, idle partitions and internal
// topics stay available with this follower. The others resume when it has free space.
func TestRule14FullFollowerKeepsRoom(t *testing.T) {
	testbed.Simulate(t, testRule14FullFollowerKeepsRoom)
}

func testRule14FullFollowerKeepsRoom(t *testing.T) {
	nodes, disks := smallDisks(t)
	busy, idle, internal := placed(t, nodes[0], "busy", 2, 1, 3), placed(t, nodes[0], "idle", 2, 1, 3), placed(t, nodes[0], "internal", 2, 1, 3)
	topics := []*meta.Topic{busy, idle, internal}
	for _, topic := range topics {
		testkit.Until(t, "broker 2 leads", func() bool { l, _ := nodes[0].Leader(topic.ID, 0); return l.Node == 2 })
		produceOne(t, nodes, topic, 0, "x")
		sameFrames(t, nodes, topic, 0)
	}
	disks[2].free.Store(reserveFloor + 1000) // the backlog does not fit
	known(t, nodes, 3)
	testkit.Until(t, "what is left is for commands", nodes[2].disk.Reserved().Load)
	_, p := leaderOf(t, nodes, busy, 0)
	q, _ := nodes[2].Partition(busy.ID, 0)
	had := q.Status().LogEnd // an election adds entries without records
	want := append([]string{"x"}, produce(t, nodes, busy, 0, 5)...)
	testkit.Until(t, "the other follower has it", func() bool {
		o, _ := nodes[0].Partition(busy.ID, 0)
		return o.Group().LastIndex() == p.Group().LastIndex()
	})
	nodes[1].Kill()
	left := []*Node{nodes[0], nodes[2]}
	for _, topic := range topics[1:] {
		deleteRecords(t, left, topic, 1) // it resumes
	}
	testkit.Until(t, "a coordinator's decision is taken", func() bool {
		_, p := leaderOf(t, left, internal, 0)
		epoch, _ := p.Leading()
		var b record.Builder
		b.Add(1000, nil, []byte("y"))
		return p.AppendIn(epoch, b.Build(), 10*time.Second).Result().Err == nil
	})
	if end := q.Status().LogEnd; q.Err() != nil || end != had {
		t.Errorf("the full follower went on from offset %d to %d: %v", had, end, q.Err())
	}
	disks[2].free.Store(muchRoom)
	holds(t, left, busy, 0, want)
	sameFrames(t, left, busy, 0)
}
