package cluster

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

// slowRemovals is a disk that takes a minute to delete each file.
type slowRemovals struct{ vfs.FS }

func (s slowRemovals) RemoveAll(name string) error {
	time.Sleep(time.Minute)
	return s.FS.RemoveAll(name)
}

// Nothing waits for the files of a deleted replica to be removed. A shutdown waits for one file at most, and the next
// start removes the rest.
func TestLargeReplicaGoesLittleByLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New(1)
		if err := disk.MkdirAll("/topics/t-0-11", 0o755); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"1", "2", "3", "4"} {
			if err := vfs.WriteFile(disk, "/topics/t-0-11", "/topics/t-0-11/"+name, []byte("records")); err != nil {
				t.Fatal(err)
			}
		}
		start := func() *replicaTable {
			rs, err := newReplicaTable(&openedHost{}, slowRemovals{disk}, "/topics", 1, 7, testbed.Logger(t, 1))
			if err != nil {
				t.Fatal(err)
			}
			return rs
		}
		began := time.Now()
		rs := start()
		rs.discard(11, "/topics/t-0-11")
		if took := time.Since(began); took > 0 {
			t.Errorf("deleting a replica took %v", took)
		}
		time.Sleep(90 * time.Second) // one file is gone, and the next about to go
		if err := rs.closeAll(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 2*time.Minute {
			t.Errorf("the stop took until %v", took)
		}
		if left, err := disk.ReadDir("/topics/t-0-11.deleted"); err != nil || len(left) != 2 {
			t.Errorf("%d files are left: %v", len(left), err)
		}
		rs = start()
		time.Sleep(time.Hour)
		if _, err := disk.Stat("/topics/t-0-11.deleted"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the next start leaves it: %v", err)
		}
		if err := rs.closeAll(); err != nil {
			t.Error(err)
		}
	})
}

// The remains of a replica whose creation was interrupted by a crash are removed before it is created again under the
// same name.
func TestHalfMadeReplicaIsRemoved(t *testing.T) {
	disk := crashfs.New(1)
	for _, dir := range []string{"/topics/t-0-11", "/topics/t-0-12" + staging.Suffix} {
		if err := disk.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	rs, err := newReplicaTable(&openedHost{}, disk, "/topics", 1, 7, testbed.Logger(t, 1))
	if err != nil {
		t.Fatal(err)
	}
	if left, err := disk.ReadDir("/topics"); err != nil || len(left) != 1 || rs.onDisk[11] != "t-0-11" || len(rs.onDisk) != 1 {
		t.Errorf("%v, %v; held for replicas: %v", left, err, rs.onDisk)
	}
}

// slowHost opens replicas when the test allows it.
type slowHost struct {
	openedHost
	open chan struct{}
}

func (h *slowHost) openPartition(r *replica, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic) (*partition.Partition, error) {
	<-h.open
	return h.openedHost.openPartition(r, t, bootstrap, cfg)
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
		rs, err := newReplicaTable(h, disk, "/topics", 1, 7, testbed.Logger(t, 1))
		if err != nil {
			t.Fatal(err)
		}
		old := meta.NewImage()
		old.Version, old.ClusterID, old.NextReplicaID = 1, "c", 12
		mine := []meta.Replica{{Node: 1, ID: 11, Incarnation: 7}}
		old = old.WithTopics(&meta.Topic{ID: meta.TopicID{1}, Name: "t", Partitions: []meta.Partition{{Created: true, Initial: mine, Replicas: mine}}})
		next := meta.NewImage()
		next.Version, next.ClusterID, next.NextReplicaID = 2, "c", 12

		rs.reconcile(old, false)
		synctest.Wait()
		rs.reconcile(next, true)
		synctest.Wait()
		if _, err := disk.Stat("/topics/t-0-11"); err != nil {
			t.Errorf("its folder went while it was being opened: %v", err)
		}
		close(h.open)
		synctest.Wait()
		rs.reconcile(next, true)
		synctest.Wait()
		if left, err := disk.ReadDir("/topics"); err != nil || len(left) > 0 {
			t.Errorf("the deleted replica stays: %v, %v", left, err)
		}
		if err := rs.closeAll(); err != nil {
			t.Error(err)
		}
	})
}
