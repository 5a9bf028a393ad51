package replica

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/partition"
)

// newTestTable returns the table of broker 1 on its disk 7.
func newTestTable(t *testing.T, host Host, disk vfs.FS) *Table {
	t.Helper()
	rs, err := NewTable(host, disk, "/topics", 1, 7, testbed.Logger(t, 1))
	testkit.Must(t, err)
	return rs
}

// imageWithReplica returns metadata that places replica 11 of t-0 in a test table.
func imageWithReplica() *meta.Image {
	img, only := meta.NewImage(), []meta.Replica{{Node: 1, ID: 11, Incarnation: 7}}
	img.Version, img.ClusterID, img.NextReplicaID = 1, "c", 12
	partitions := []meta.Partition{{Created: true, Initial: only, Replicas: only}}
	return img.WithTopics(&meta.Topic{ID: meta.TopicID{1}, Name: "t", Partitions: partitions})
}

// slowHost opens replicas when the test allows it.
type slowHost struct {
	openedHost
	open chan struct{}
}

func (h *slowHost) OpenPartition(r *Local, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic) (*partition.Partition, error) {
	<-h.open
	return h.openedHost.OpenPartition(r, t, bootstrap, cfg)
}

// Older metadata opens a replica that newer metadata does not place here. Its directory is kept until it is open. A
// replica that lost its directory while opening would start empty, and vote without its earlier promises.
func TestReplicaIsNotRemovedWhileItIsOpened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New(1)
		if err := disk.MkdirAll("/topics/t-0-11", 0o755); err != nil {
			t.Fatal(err)
		}
		h := &slowHost{open: make(chan struct{})}
		rs := newTestTable(t, h, disk)
		old := imageWithReplica()
		next := meta.NewImage()
		next.Version, next.ClusterID, next.NextReplicaID = 2, "c", 12

		rs.Reconcile(old, false)
		synctest.Wait()
		rs.Reconcile(next, true)
		synctest.Wait()
		if _, err := disk.Stat("/topics/t-0-11"); err != nil {
			t.Errorf("its folder went while it was being opened: %v", err)
		}
		close(h.open)
		synctest.Wait()
		rs.Reconcile(next, true)
		synctest.Wait()
		if left, err := disk.ReadDir("/topics"); err != nil || len(left) > 0 {
			t.Errorf("the deleted replica stays: %v, %v", left, err)
		}
		if err := rs.CloseAll(); err != nil {
			t.Error(err)
		}
	})
}

// openedHost is a Host that notes what is opened.
type openedHost struct {
	Host // for the methods that no test calls

	mu     sync.Mutex
	opened []uint64
	err    error    // of OpenPartition
	rest   RestKind // of every replica
}

func (h *openedHost) OpenPartition(r *Local, _ *meta.Topic, _ []partition.Replica, _ func() config.Topic) (*partition.Partition, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.opened = append(h.opened, r.Self.ID)
	return nil, cmp.Or(h.err, errors.New("a test"))
}

func (h *openedHost) KindOf(*meta.Image, *Local, *meta.Topic, bool) (RestKind, *partition.SleepPoint) {
	return h.rest, nil
}

func (h *openedHost) DeleteVotes(uint64) error { return nil }
func (h *openedHost) ReleaseLog(string) error  { return nil }
func (h *openedHost) ReplicaOpened(*Local)     {}
func (h *openedHost) TopicConfig(t *meta.Topic) config.Topic {
	c, _ := config.ResolveTopic(t.Configs, config.Default())
	return c
}

// Rule 1: a replica that was given to another disk of this broker is not made on this one.
func TestRule1ReplicasOfAnotherDisk(t *testing.T) {
	h := &openedHost{}
	rs := newTestTable(t, h, crashfs.New(1))
	img := meta.NewImage()
	img.Version, img.ClusterID, img.NextReplicaID = 1, "c", 100
	img = img.WithTopics(&meta.Topic{ID: meta.TopicID{1}, Name: "t", Partitions: []meta.Partition{
		{ID: 0, Created: true, Initial: []meta.Replica{{Node: 1, ID: 11, Incarnation: 6}}, Replicas: []meta.Replica{{Node: 1, ID: 11, Incarnation: 6}}},
		{ID: 1, Created: true, Initial: []meta.Replica{{Node: 1, ID: 12, Incarnation: 7}}, Replicas: []meta.Replica{{Node: 1, ID: 12, Incarnation: 7}}},
	}})
	rs.Reconcile(img, true)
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
	rs := newTestTable(t, h, fs)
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
		rs.Reconcile(img, c.current)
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
	rs := newTestTable(t, h, fs)
	img := imageWithReplica()
	for i, current := range []bool{false, false, true} {
		rs.Reconcile(img, current)
		rs.wg.Wait()
		if r, _ := rs.Get(11); r.life.old == current || len(h.opened) != []int{1, 1, 2}[i] || len(rs.Failures()) > 0 {
			t.Errorf("current %v: opened %v, by old metadata %v, %v", current, h.opened, r.life.old, rs.Failures())
		}
	}
}

// A broker that starts with stale metadata may have 100,000 replicas without a directory. They count as not open yet,
// but the frequent walks over the pending replicas skip them.
func TestUnwrittenReplicasAreNotPendingDuringAStart(t *testing.T) {
	img := imageWithReplica()
	rs := newTestTable(t, &openedHost{rest: RestUnwritten}, crashfs.New(1))

	rs.Reconcile(img, false)
	if _, opening, _ := rs.Counts(); opening != 1 || len(rs.pending) != 0 {
		t.Errorf("with stale metadata, %d replicas are opening and %d are pending", opening, len(rs.pending))
	}
	rs.Reconcile(img, true)
	if _, opening, _ := rs.Counts(); opening != 0 || rs.sleeping.Load() != 1 {
		t.Errorf("with current metadata, %d replicas are opening and %d sleep", opening, rs.sleeping.Load())
	}
}
