package backup

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// reboot kills the first broker, calls the functions, and starts the broker again.
func (c *testCluster) reboot(meanwhile ...func()) {
	c.t.Helper()
	c.first().kill()
	for _, f := range meanwhile {
		f()
	}
	c.boot(c.first())
	c.awaitBrokers()
}

// wantDamaged checks that the status and the list report exactly these backups as damaged. The newest comes first.
func (c *testCluster) wantDamaged(want ...*api.Backup) {
	c.t.Helper()
	var wanted, listed, reported string
	for _, b := range want {
		wanted += b.ID + " "
	}
	list, err := c.first().List(c.t.Context(), "")
	testkit.Must(c.t, err)
	for _, b := range list.Backups {
		if b.Damage != nil {
			listed += b.ID + " "
		}
	}
	for _, d := range c.status().Damaged {
		reported += d.Backup + " "
	}
	if listed != wanted || reported != wanted {
		c.t.Fatalf("the list has %q and the status %q as damaged, want %q", listed, reported, wanted)
	}
}

func TestRuleT13LostTieredObjectsAreReportedUntilRepaired(t *testing.T) {
	testbed.Simulate(t, testRuleT13LostTieredObjectsAreReportedUntilRepaired)
}

func testRuleT13LostTieredObjectsAreReportedUntilRepaired(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1, "log.retention.check.interval.ms", "1000")
	c.createTopic("history", 1,
		"remote.storage.enable", "true", "segment.bytes", "524288", "local.retention.bytes", "1")
	c.backUp() // it does not need the object
	c.produce("history", 0, large(0), large(1))
	testkit.Until(t, "the segment is evicted", func() bool { return c.replica("history", 0).Checkpoints()[0] > 0 })
	first, second := c.backUp(), c.backUp()
	object := c.table(first)["history-0"].Tiered[0].Key()
	wantPartial := func() *api.Backup {
		t.Helper()
		b := c.await(c.first().Create(t.Context())).Backup
		if b.MissingCount != 1 || !strings.Contains(b.Missing[0].Reason, object) ||
			!strings.Contains(b.Missing[0].Reason, "offsets 0 to ") {
			t.Fatalf("the backup is %+v", b)
		}
		return b
	}

	content, err := remotetest.ReadAll(t.Context(), store, object, 1<<20)
	testkit.Must(t, err)
	testkit.Must(t, store.Delete(t.Context(), object))
	if e := c.table(wantPartial())["history-0"]; e.Last == 0 || len(e.Tiered) == 0 {
		t.Errorf("the backup lacks the rest of the partition: %+v", e)
	}
	c.wantDamaged(second, first)
	testkit.Until(t, "the last complete backup is the undamaged one", func() bool {
		b := c.status().LastComplete
		return b != nil && b.ID < first.ID
	})
	testkit.Must(t, store.Put(t.Context(), object, remote.Bytes(content)))
	testkit.Until(t, "the repair is noticed", func() bool { return c.status().DamagedCount == 0 })

	// No listing shows corruption, so the cluster must remember it.
	store.Flip(object, 1000)
	c.verify(first.ID)
	c.reboot()
	c.wantDamaged(second, first)
	wantPartial()
	store.Flip(object, 1000)
	c.backUp()
	c.wantDamaged()
}

func TestBackupRepairsTieredObjects(t *testing.T) {
	testbed.Simulate(t, testBackupRepairsTieredObjects)
}

func testBackupRepairsTieredObjects(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("history", 1, "remote.storage.enable", "true", "segment.bytes", "524288")
	c.produce("history", 0, large(0), large(1))
	testkit.Until(t, "the segment is uploaded", func() bool { return len(c.replica("history", 0).Tier().Objects()) > 0 })
	first := c.backUp()
	object := c.table(first)["history-0"].Tiered[0]
	testkit.Must(t, store.Delete(t.Context(), object.Key()))
	c.backUp()
	testkit.Must(t, tiered.Verify(t.Context(), store, &object))

	store.Flip(object.Key(), 1000)
	c.verify(first.ID)
	c.backUp()
	testkit.Must(t, tiered.Verify(t.Context(), store, &object))
	c.wantDamaged()
}

func TestRuleT13UploadsMustBeInTheControllersStore(t *testing.T) {
	testbed.Simulate(t, testRuleT13UploadsMustBeInTheControllersStore)
}

func testRuleT13UploadsMustBeInTheControllersStore(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	c.store = &remotetest.Memory{}
	moved := &testBroker{id: 2, dir: t.TempDir()}
	c.brokers = append(c.brokers, moved)
	c.boot(moved)
	c.awaitBrokers()
	testkit.Must(t, moved.store.CreateMarker(t.Context()))
	_, errs := c.first().node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1}, 1: {2}},
	}}, false)
	testkit.Must(t, errs[0])
	c.produce("orders", 0, "a")
	c.produce("orders", 1, "b")
	b := c.await(c.first().Create(t.Context())).Backup
	if b.MissingCount != 1 || b.Missing[0].Partition != 1 || !strings.Contains(b.Missing[0].Reason, "same store") {
		t.Fatalf("the backup is %+v", b)
	}
}

func TestEmptyClusterVerifiesTheBackupToRestore(t *testing.T) {
	testbed.Simulate(t, testEmptyClusterVerifiesTheBackupToRestore)
}

func testEmptyClusterVerifiesTheBackupToRestore(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	b := c.backUp()
	p := c.table(b)["orders-0"].Pieces[0]
	c.kill()

	empty := startCluster(t, store, 1)
	own := empty.backUp()
	store.Flip(p.Object, p.Offset)
	if job := empty.verify(api.LatestBackup); job.Backup.ID != b.ID || job.ProblemCount != 1 ||
		!strings.Contains(job.Error, "verify the backup there") {
		t.Fatalf("the verification is %+v", job)
	}
	empty.wantDamaged(b)
	store.Flip(p.Object, p.Offset)
	empty.verify(api.LatestBackup)
	empty.wantDamaged()

	store.Flip(p.Object, p.Offset)
	empty.verify(b.ID)
	testkit.Must(t, store.Delete(t.Context(), remote.BackupsPrefix(b.Cluster)+b.ID))
	testkit.Until(t, "the damage is forgotten with its backup", func() bool {
		known := empty.first().damage.known()
		return len(known.backups)+len(known.corrupt) == 0
	})

	testkit.Until(t, "the newest backups are looked up", func() bool { return !empty.first().jobs.newestStale.Load() })
	testkit.Must(t, store.Delete(t.Context(), remote.BackupsPrefix(own.Cluster)+own.ID))
	testkit.Until(t, "a deleted backup leaves the status", func() bool { return empty.status().LastComplete == nil })
}

func TestSweepKeepsTheNewestUndamagedBackup(t *testing.T) {
	testbed.Simulate(t, testSweepKeepsTheNewestUndamagedBackup)
}

func testSweepKeepsTheNewestUndamagedBackup(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1, "balsa.backup.retention.ms", "0", "log.retention.check.interval.ms", "1000")
	c.createTopic("history", 1,
		"remote.storage.enable", "true", "segment.bytes", "524288", "local.retention.bytes", "1")
	c.produce("history", 0, large(0))
	oldest, intact := c.backUp(), c.backUp()
	c.produce("history", 0, large(1))
	testkit.Until(t, "the segment is evicted", func() bool { return c.replica("history", 0).Checkpoints()[0] > 0 })
	older, newer := c.backUp(), c.backUp()
	testkit.Must(t, store.Delete(t.Context(), c.table(newer)["history-0"].Tiered[0].Key()))
	partial := c.await(c.first().Create(t.Context())).Backup
	c.wantDamaged(newer, older)

	store.Age(remote.Grace)
	_, err := c.first().store.RenewMarker(t.Context())
	testkit.Must(t, err)
	kept := c.keptObjects()
	for b, want := range map[*api.Backup]bool{oldest: false, intact: true, older: false, newer: true, partial: true} {
		if kept[remote.BackupsPrefix(b.Cluster)+b.ID] != want {
			t.Errorf("backup %s is kept: %v", b.ID, !want)
		}
	}
}

func TestArchivedObjectsDoNotSpreadToLaterBackups(t *testing.T) {
	testbed.Simulate(t, testArchivedObjectsDoNotSpreadToLaterBackups)
}

func testArchivedObjectsDoNotSpreadToLaterBackups(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	archive := func(object string) {
		store.SetHook(func(op remote.Op, name string) (f remotetest.Fault) {
			if op == remote.OpGet && name == object {
				f.Err = remote.ErrRefused
			}
			return f
		})
	}
	first := c.backUp()
	archive(c.table(first)["orders-0"].Pieces[0].Object)
	c.verify(first.ID)
	second := c.backUp()
	if job := c.verify(second.ID); job.State != api.JobDone {
		t.Fatalf("the verification of a later backup is %+v", job)
	}
	c.wantDamaged(first)
	store.SetHook(nil)
	c.verify(first.ID)
	c.wantDamaged()

	m, err := c.first().env.catalog.open(t.Context(), second.Cluster, second.ID)
	testkit.Must(t, err)
	archive(m.Table.Object)
	c.backUp()
}

func TestUnreadableManifestLeavesTheStatus(t *testing.T) {
	testbed.Simulate(t, testUnreadableManifestLeavesTheStatus)
}

func testUnreadableManifestLeavesTheStatus(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	b := c.backUp()
	store.Flip(remote.BackupsPrefix(b.Cluster)+b.ID, 50)
	err := c.first().claims.Referenced(t.Context(), []string{b.Cluster}, func(string) {})
	if err == nil || !strings.Contains(err.Error(), "balsa backup delete "+b.ID) {
		t.Errorf("the sweep gives %v", err)
	}
	testkit.Until(t, "the status has no complete backup", func() bool { return c.status().LastComplete == nil })
}
