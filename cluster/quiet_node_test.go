package cluster

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// quietNode is a cluster of one broker whose periodic duties do not run during a test.
func quietNode(t *testing.T) *Node {
	t.Helper()
	return quietNodeOn(t, vfs.OS())
}

func quietNodeOn(t *testing.T, fsys vfs.FS) *Node {
	t.Helper()
	n := startNode(t, Options{NodeID: 1, DataDir: t.TempDir(), FS: fsys, BootstrapExpect: 1, Timing: timing.Settings{
		Disk: time.Hour, Repair: time.Hour, Duties: time.Hour, Members: time.Hour,
		MemberPause: time.Hour, Even: time.Hour, Retention: time.Hour, Rebalance: time.Hour,
	}})
	waitReady(t, n)
	return n
}

// A request to create a topic ends when the topic is deleted meanwhile.
func TestWaitForADeletedTopicEnds(t *testing.T) {
	testbed.Simulate(t, testWaitForADeletedTopicEnds)
}

func testWaitForADeletedTopicEnds(t *testing.T) {
	n := quietNode(t)
	gone := &meta.Topic{ID: meta.TopicID{7}, Name: "gone", Partitions: make([]meta.Partition, 3)}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if errs := n.locator.AwaitLeaders(ctx, []*meta.Topic{gone}); errs[0] != nil {
		t.Error(errs[0])
	}
}

// A large plan that is sent again resumes where it stopped. Moves that are already recorded need no command.
func TestRepeatedReassignmentTakesNoCommand(t *testing.T) {
	testbed.Simulate(t, testRepeatedReassignmentTakesNoCommand)
}

func testRepeatedReassignmentTakesNoCommand(t *testing.T) {
	n := quietNode(t)
	create(t, n, "t", 1, 1)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Admin.Reassign(over, false, admin.Reassignment{Topic: "t", Nodes: []int32{1}})[0]; err != nil {
		t.Errorf("the same replicas again: %v", err)
	}
}

// Clients may connect while replicas of their topics are still being opened, which takes minutes after a crash. Without the internal topics the
// broker would answer as if there were no groups.
func TestServesWhileReplicasAreOpened(t *testing.T) {
	testbed.Simulate(t, testServesWhileReplicasAreOpened)
}

func testServesWhileReplicasAreOpened(t *testing.T) {
	n := quietNode(t)
	orders := create(t, n, "orders", 1, 1)
	groups := createTopic(t, n,
		admin.TopicSpec{Name: "__consumer_offsets", Partitions: 1, ReplicationFactor: 1, Internal: true})
	testkit.Until(t, "all replicas are open", func() bool { return n.Ready() == nil })
	opened := openAgain(t, n, orders)
	if n.Ready() == nil {
		t.Fatal("no replica is being opened")
	}
	if err := n.Serves(); err != nil {
		t.Errorf("clients wait for a replica of theirs: %v", err)
	}
	defer openAgain(t, n, groups)()
	if n.Serves() == nil {
		t.Error("it serves without its groups")
	}
	opened()
}

// A damaged replica's directory is kept until its successor votes. On a full disk it is deleted immediately, because
// the successor needs the space.
func TestFullDiskKeepsNoDamagedFolders(t *testing.T) {
	testbed.Simulate(t, testFullDiskKeepsNoDamagedFolders)
}

func testFullDiskKeepsNoDamagedFolders(t *testing.T) {
	disk := &smallDisk{FS: vfs.OS()}
	disk.free.Store(muchRoom)
	n := quietNodeOn(t, disk)
	topic := create(t, n, "t", 1, 1)
	defer openAgain(t, n, topic)() // a successor that does not vote yet
	old := &replica.Local{Dir: filepath.Join(n.opt.DataDir, datadir.TopicsDir, replica.DirName("t", 0, 99))}
	old.Self.ID = 99
	testkit.Must(t, n.opt.FS.MkdirAll(old.Dir, 0o755))
	n.replicas.Quarantine(old)
	n.Repair.NoteRebuilt()
	if n.replicas.Quarantined() != 1 {
		t.Error("what the successor may be compared with is gone")
	}
	disk.free.Store(noRoom)
	if full, _, err := n.disk.Check(); !full {
		t.Fatalf("a check found free space (%v), want a full disk", err)
	}
	n.Repair.NoteRebuilt()
	if n.replicas.Quarantined() != 0 {
		t.Error("a full disk keeps what the successor needs the room of")
	}
}

// openAgain makes the replica of a topic's partition 0 look as if it were being opened, until opened is called.
func openAgain(t *testing.T, n *Node, topic *meta.Topic) (opened func()) {
	t.Helper()
	r, ok := n.replicas.Find(meta.PartitionKey{Topic: topic.ID})
	if !ok {
		t.Fatalf("%s has no replica here", topic.Name)
	}
	n.replicas.Load(r)
	return n.replicas.Suspend(r)
}
