package cluster

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/partition"
)

// Rule 14: produce is refused below the mark, and taken again only when there is clearly more.
func TestRule14DiskGuard(t *testing.T) { synctest.Test(t, rule14DiskGuard) } // the machine may stand still

func rule14DiskGuard(t *testing.T) {
	fs := crashfs.New(1)
	d := &diskGuard{fs: fs, dir: "/", minFree: func(int64) int64 { return 1000 }}
	for i, c := range []struct {
		space int64
		full  bool
	}{{1000, false}, {999, true}, {1000, true}, {1249, true}, {1250, false}, {1000, false}, {0, true}, {5000, false}} {
		fs.SetSpace(c.space)
		if _, _, err := d.check(); err != nil || d.isFull() != c.full {
			t.Errorf("%d: %d bytes free, full: %v, want %v (%v)", i, c.space, d.isFull(), c.full, err)
		}
	}
	// Near the mark an append does not wait for the next look.
	fs.SetSpace(0)
	time.Sleep(2 * diskCheckTight)
	if !d.isFull() || !d.isTight() {
		t.Error("the disk filled up between two looks, and produce is taken")
	}
	// A follower stores what was in flight when the disk became full, and then no more.
	again := &diskGuard{fs: fs, dir: "/", minFree: d.minFree} // a restart
	if _, _, err := again.check(); err != nil || !again.isFull() || again.reserved.Load() {
		t.Errorf("a disk that was just found to be full takes nothing (%v)", err)
	}
	for age, reserved := range map[time.Duration]bool{0: false, reserveAfter: true} {
		d.fullSince.Store(time.Now().Add(-age).UnixNano())
		if _, _, err := d.check(); err != nil || d.reserved.Load() != reserved {
			t.Errorf("full for %v: what is left is for commands: %v", age, !reserved)
		}
	}
}

// openedHost is a replicaHost that notes what is opened.
type openedHost struct {
	mu     sync.Mutex
	opened []uint64
	err    error // of openPartition
}

func (h *openedHost) openPartition(r *replica, _ *meta.Topic, _ []partition.Replica, _ func() config.Topic) (*partition.Partition, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.opened = append(h.opened, r.Self.ID)
	return nil, cmp.Or(h.err, errors.New("a test"))
}
func (h *openedHost) deleteVotes(uint64) error             { return nil }
func (h *openedHost) releaseLog(string) error              { return nil }
func (h *openedHost) topicConfig(*meta.Topic) config.Topic { return config.Topic{} }
func (h *openedHost) replicaOpened(*replica)               {}

// Rule 1: a replica that was given to another disk of this broker is not made on this one.
func TestRule1ReplicasOfAnotherDisk(t *testing.T) {
	h := &openedHost{}
	rs, err := newReplicaTable(h, crashfs.New(1), "/topics", 1, 7, testbed.Logger(t, 1))
	if err != nil {
		t.Fatal(err)
	}
	img := meta.NewImage()
	img.Version, img.ClusterID, img.NextReplicaID = 1, "c", 100
	img = img.WithTopics(&meta.Topic{ID: meta.TopicID{1}, Name: "t", Partitions: []meta.Partition{
		{ID: 0, Created: true, Initial: []meta.Replica{{Node: 1, ID: 11, Incarnation: 6}}, Replicas: []meta.Replica{{Node: 1, ID: 11, Incarnation: 6}}},
		{ID: 1, Created: true, Initial: []meta.Replica{{Node: 1, ID: 12, Incarnation: 7}}, Replicas: []meta.Replica{{Node: 1, ID: 12, Incarnation: 7}}},
	}})
	rs.reconcile(img, true)
	rs.wg.Wait()
	if !slices.Equal(h.opened, []uint64{12}) {
		t.Errorf("opened %v, want that of this disk, 12", h.opened)
	}
}

// Rule 1: metadata from before this start creates no replica, because the replica may have moved away and its votes
// been deleted. A replica whose directory exists is opened immediately.
func TestRule1OldMetadataMakesNoReplica(t *testing.T) {
	h, fs := &openedHost{}, crashfs.New(1)
	if err := fs.MkdirAll("/topics/t-1-12", 0o755); err != nil {
		t.Fatal(err)
	}
	rs, err := newReplicaTable(h, fs, "/topics", 1, 7, testbed.Logger(t, 1))
	if err != nil {
		t.Fatal(err)
	}
	img := meta.NewImage()
	img.Version, img.ClusterID, img.NextReplicaID = 1, "c", 100
	img = img.WithTopics(&meta.Topic{ID: meta.TopicID{1}, Name: "t", Partitions: []meta.Partition{
		{ID: 0, Created: true, Initial: []meta.Replica{{Node: 1, ID: 11, Incarnation: 7}}, Replicas: []meta.Replica{{Node: 1, ID: 11, Incarnation: 7}}},
		{ID: 1, Created: true, Initial: []meta.Replica{{Node: 1, ID: 12, Incarnation: 7}}, Replicas: []meta.Replica{{Node: 1, ID: 12, Incarnation: 7}}},
	}})
	for _, c := range []struct {
		current bool
		want    []uint64
	}{{false, []uint64{12}}, {true, []uint64{12, 11}}} {
		rs.reconcile(img, c.current)
		rs.wg.Wait()
		if !slices.Equal(h.opened, c.want) {
			t.Errorf("current %v: opened %v, want %v", c.current, h.opened, c.want)
		}
	}
}

// Rule 13: a replica that was chosen for recovery is reopened only by metadata received since the start, and then
// immediately.
func TestRule13ChosenIsOpenedByNewMetadata(t *testing.T) {
	h, fs := &openedHost{err: partition.ErrChosen}, crashfs.New(1)
	if err := fs.MkdirAll("/topics/t-0-11", 0o755); err != nil {
		t.Fatal(err)
	}
	rs, err := newReplicaTable(h, fs, "/topics", 1, 7, testbed.Logger(t, 1))
	if err != nil {
		t.Fatal(err)
	}
	img := meta.NewImage()
	img.Version, img.ClusterID, img.NextReplicaID = 1, "c", 100
	only := []meta.Replica{{Node: 1, ID: 11, Incarnation: 7}}
	img = img.WithTopics(&meta.Topic{ID: meta.TopicID{1}, Name: "t", Partitions: []meta.Partition{{Created: true, Initial: only, Replicas: only}}})
	for i, current := range []bool{false, false, true} {
		rs.reconcile(img, current)
		rs.wg.Wait()
		if r, _ := rs.get(11); r.old == current || len(h.opened) != []int{1, 1, 2}[i] || len(rs.failures()) > 0 {
			t.Errorf("current %v: opened %v, by old metadata %v, %v", current, h.opened, r.old, rs.failures())
		}
	}
}

// Of a partition's two quarantined directories, the newer replica's is kept, even if its ID has more digits.
func TestNewestAsideStays(t *testing.T) {
	fs := crashfs.New(1)
	for _, name := range []string{"t-0-9.damaged", "t-0-10.damaged", "t-0-8.damaged"} {
		if err := fs.MkdirAll("/topics/"+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	rs, err := newReplicaTable(&openedHost{}, fs, "/topics", 1, 7, testbed.Logger(t, 1))
	if err != nil {
		t.Fatal(err)
	}
	rs.wg.Wait()
	left, err := fs.ReadDir("/topics")
	if err != nil || len(left) != 1 || left[0].Name() != "t-0-10.damaged" {
		t.Errorf("left: %v, %v", left, err)
	}
}

// Rule 3: metadata of another cluster is not followed, and the disk keeps its cluster's ID.
func TestRule3MetadataOfAnotherCluster(t *testing.T) {
	n := &Node{log: testbed.Logger(t, 1)}
	ours := "ours"
	n.cluster.Store(&ours)
	img := meta.NewImage()
	img.ClusterID = "theirs"
	if n.adopt(img) || !errors.Is(n.imageErr, datadir.ErrWrongCluster) || n.ClusterID() != ours {
		t.Errorf("adopted: %v, %q", n.imageErr, n.ClusterID())
	}
	img.ClusterID = ours
	if !n.adopt(img) {
		t.Error("our own metadata is not followed")
	}
}
