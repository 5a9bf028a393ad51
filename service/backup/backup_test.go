package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// large returns a value of about 300 KiB that begins with n.
func large(n int) string { return fmt.Sprintf("%d%s", n, strings.Repeat(".", 300<<10)) }

func (c *testCluster) awaitSleep(topics ...string) {
	c.t.Helper()
	testkit.Until(c.t, "all replicas sleep", func() bool {
		for _, b := range c.running() {
			for _, name := range topics {
				t := c.image().Topic(name)
				if p, ok := b.node.Partition(t.ID, 0); !ok || p.Sleep().Point() == nil || !b.node.Asleep(t.ID, 0) {
					return false
				}
			}
		}
		return true
	})
}

func (c *testCluster) wakes() (total uint64) {
	for _, b := range c.running() {
		total += b.node.Wakes()
	}
	return total
}

func TestUnchangedPartitionsAreNeitherWokenNorUploaded(t *testing.T) {
	testbed.Simulate(t, testUnchangedPartitionsAreNeitherWokenNorUploaded)
}

func testUnchangedPartitionsAreNeitherWokenNorUploaded(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 3, "balsa.replica.sleep.ms", "200")
	c.createTopic("orders", 1)
	c.createTopic("unwritten", 3)
	queuetest.DeclareQueues(t, c.first().queues, "jobs", "unused")
	c.produce("orders", 0, large(0), large(1))
	queuetest.PublishBodies(t, c.first().queues, "jobs", "", "a", "b")
	c.awaitSleep("orders", "jobs")

	wakes := c.wakes()
	first := c.backUp()
	objects := len(store.Objects(remote.PiecesPrefix(first.Cluster)))
	second := c.backUp()
	if first.Topics != 2 || first.Queues != 2 || first.Partitions != 6 || first.Uploaded < 600<<10 {
		t.Errorf("the first backup is %+v", first)
	}
	if second.Uploaded != 0 || second.Bytes != first.Bytes ||
		len(store.Objects(remote.PiecesPrefix(first.Cluster))) != objects {
		t.Errorf("the second backup uploads %d bytes, and has %d of %d", second.Uploaded, second.Bytes, first.Bytes)
	}
	if c.wakes() != wakes {
		t.Errorf("the backups have woken %d replicas", c.wakes()-wakes)
	}
	for _, b := range c.brokers {
		if !b.node.Unwritten(c.image().Topic("unwritten").ID, 0) {
			t.Errorf("broker %d has loaded a replica that was never written", b.id)
		}
	}
	list, err := c.brokers[2].List(t.Context(), "")
	testkit.Must(t, err)
	if len(list.Backups) != 2 || list.Backups[0].ID != second.ID || list.Backups[1].ID != first.ID {
		t.Errorf("the list is %+v", list.Backups)
	}
}

func TestAnotherLeaderContinuesTheBackup(t *testing.T) {
	testbed.Simulate(t, testAnotherLeaderContinuesTheBackup)
}

func testAnotherLeaderContinuesTheBackup(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 3)
	_, errs := c.first().node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {2, 3, 1}},
	}}, false)
	testkit.Must(t, errs[0])
	c.produce("orders", 0, large(0), large(1))
	c.backUp()

	c.brokers[1].kill()
	c.produce("orders", 0, "last")
	if b := c.backUp(); b.Uploaded > 10<<10 {
		t.Errorf("one small record has cost %d bytes", b.Uploaded)
	}
	c.restore(api.RestoreRequest{Topic: "orders", As: "copy"})
	c.wantValues("copy", 0, large(0), large(1), "last")
}

func TestRequestWaitsForTheNextController(t *testing.T) {
	testbed.Simulate(t, testRequestWaitsForTheNextController)
}

func testRequestWaitsForTheNextController(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 3, "balsa.controller.voters", "3")
	for _, b := range c.brokers {
		testkit.Until(t, "all brokers are voters", func() bool { return len(b.node.Voters()) == 3 })
	}
	var controller int32
	testkit.Until(t, "there is a controller", func() bool {
		controller = c.first().node.Controller()
		return controller > 0
	})
	c.brokers[controller-1].kill()
	survivor := c.running()[0]
	testkit.Until(t, "the connection is closed", func() bool {
		_, err := survivor.node.Call(t.Context(), controller, wire.KindBackupRequest, nil)
		return errors.Is(err, cluster.ErrNotSent)
	})
	_, err := survivor.Status(t.Context())
	testkit.Must(t, err)
}

func TestSmallPiecesAreMerged(t *testing.T) {
	pieces := []piece{{extent{Size: smallBytes}, 1, 1}}
	for i := range uint64(maxSmallPieces) {
		if kept := withoutSmallTail(pieces, 0); len(kept) != len(pieces) {
			t.Fatalf("%d small pieces are uploaded again", i)
		}
		pieces = append(pieces, piece{extent{Size: 100}, i + 2, i + 2})
	}
	if kept := withoutSmallTail(pieces, 0); len(kept) != 1 {
		t.Errorf("%d pieces are kept", len(kept))
	}
	if kept := withoutSmallTail(pieces, 2); len(kept) != len(pieces) {
		t.Errorf("a piece that the log no longer has was dropped: %d are kept", len(kept))
	}
}

// Neither the pieces of a partition nor an object that it shares may keep deleted records in later backups.
func TestDeletedRecordsLeaveTheBackups(t *testing.T) {
	testbed.Simulate(t, testDeletedRecordsLeaveTheBackups)
}

func testDeletedRecordsLeaveTheBackups(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("idle", 1)
	c.createTopic("secret", 1, "segment.bytes", "1048576")
	c.produce("idle", 0, "stays")
	c.produce("secret", 0, large(0))
	first := c.table(c.backUp())
	shared := first["idle-0"].Pieces[0].Object
	if first["secret-0"].Pieces[0].Object != shared {
		t.Fatalf("small partitions do not share an object: %+v", first)
	}

	c.produce("secret", 0, large(1), large(2), large(3))
	_, err := c.replica("secret", 0).DeleteRecords(t.Context(), 3)
	testkit.Must(t, err)
	testkit.Until(t, "the segment is deleted", func() bool { return c.replica("secret", 0).Checkpoints()[0] > 0 })
	backup := c.backUp()
	for name, e := range c.table(backup) {
		if slices.ContainsFunc(e.Pieces, func(p piece) bool { return p.Object == shared }) {
			t.Errorf("%s keeps the object with the deleted record", name)
		}
	}
	if backup.Bytes > 400<<10 {
		t.Errorf("the backup has %d bytes", backup.Bytes)
	}
	restored := startCluster(t, store, 1)
	restored.restore(api.RestoreRequest{})
	restored.wantValues("idle", 0, "stays")
	restored.wantValues("secret", 0, large(3))
}

// Once the log has lost a tombstone, pieces that still have the deleted key must not be continued.
func TestCompactionDoesNotResurrectKeys(t *testing.T) {
	testbed.Simulate(t, testCompactionDoesNotResurrectKeys)
}

func testCompactionDoesNotResurrectKeys(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1, "log.cleaner.backoff.ms", "100")
	c.createTopic("state", 1,
		"cleanup.policy", "compact", "max.compaction.lag.ms", "100", "delete.retention.ms", "0")
	keys := func(c *testCluster, topic string) (list []string) {
		c.each(topic, 0, func(r *record.Record) { list = append(list, string(r.Key)) })
		return list
	}
	c.produceKeyed("state", 0, []byte("kept"), []byte(large(0)))
	c.produceKeyed("state", 0, []byte("deleted"), []byte("value"))
	c.backUp()
	c.produceKeyed("state", 0, []byte("deleted"), nil)
	c.produceKeyed("state", 0, []byte("last"), []byte("value"))
	testkit.Until(t, "the tombstone is removed", func() bool { return !slices.Contains(keys(c, "state"), "deleted") })
	c.backUp()

	c.restore(api.RestoreRequest{Topic: "state", As: "copy"})
	if got := keys(c, "copy"); !slices.Equal(got, []string{"kept", "last"}) {
		t.Errorf("the restored topic has the keys %q", got)
	}
}

func TestHeldLogIsNotDeleted(t *testing.T) { testbed.Simulate(t, testHeldLogIsNotDeleted) }

func testHeldLogIsNotDeleted(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1, "balsa.disk.min.free.bytes", "1048576")
	c.createTopic("orders", 1, "segment.bytes", "1048576")
	values := []string{large(0), large(1), large(2), large(3)}
	c.produce("orders", 0, values...)
	p := c.replica("orders", 0)
	testkit.Until(t, "the second segment has its checkpoint", func() bool { return len(p.Checkpoints()) == 2 })
	job := c.backUpWith(stepLast, func() {
		_, err := p.DeleteRecords(t.Context(), 4)
		testkit.Must(t, err)
		// Falling asleep deletes all segments that may be deleted.
		testkit.Until(t, "the partition sleeps", func() bool {
			p.Sleep().Early()
			return p.Sleep().Point() != nil && c.first().node.Asleep(c.image().Topic("orders").ID, 0)
		})
	})
	if job.State != api.JobDone || !job.Backup.Complete() {
		t.Fatalf("%+v", job)
	}
	testkit.Until(t, "the segment is deleted after the backup", func() bool { return p.Checkpoints()[0] > 0 })
	c.restore(api.RestoreRequest{Topic: "orders", As: "copy"})
	c.wantValues("copy", 0, values...)
}

func TestPartitionWithoutLeaderMakesTheBackupPartial(t *testing.T) {
	testbed.Simulate(t, testPartitionWithoutLeaderMakesTheBackupPartial)
}

func testPartitionWithoutLeaderMakesTheBackupPartial(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 2)
	_, errs := c.first().node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1}, 1: {2}},
	}}, false)
	testkit.Must(t, errs[0])
	c.produce("orders", 0, "a")
	c.produce("orders", 1, "b")
	complete := c.backUp()
	c.produce("orders", 0, "later")
	c.brokers[1].kill()

	partial := c.await(c.first().Create(t.Context())).Backup
	if partial.MissingCount != 1 || partial.Missing[0].Topic != "orders" || partial.Missing[0].Partition != 1 {
		t.Fatalf("the backup is %+v", partial)
	}
	if s := c.status(); s.Last.ID != partial.ID || s.LastComplete.ID != complete.ID {
		t.Errorf("the status has %+v and %+v", s.Last, s.LastComplete)
	}
	restored := startCluster(t, store, 1)
	restored.wantRefusal(api.RestoreRequest{Backup: partial.ID}, "lacks orders-1")
	plan, err := restored.first().Restore(t.Context(), api.RestoreRequest{DryRun: true})
	if err != nil || plan.Backup != complete.ID || plan.State != api.JobPlanned || restored.image().Restore != nil {
		t.Fatalf("the plan is %+v: %v", plan, err)
	}
	wantNote(t, plan, partial.ID+" is newer")
	restored.restore(api.RestoreRequest{AllowPartial: true})
	restored.wantValues("orders", 0, "a", "later")
	restored.wantValues("orders", 1)
}

func TestScheduledBackups(t *testing.T) { testbed.Simulate(t, testScheduledBackups) }

func testScheduledBackups(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	if s := c.status(); s.IntervalMillis != -1 || !s.Next.IsZero() || s.Last != nil {
		t.Fatalf("the status is %+v", s)
	}
	c.change(meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"balsa.backup.interval.ms": new("1000")}})
	testkit.Until(t, "two backups are made", func() bool {
		list, err := c.first().List(t.Context(), c.image().ClusterID)
		return err == nil && len(list.Backups) >= 2
	})
}

func TestSchedule(t *testing.T) {
	start := time.Now()
	for _, test := range []struct {
		name     string
		plan     schedule
		interval time.Duration
		want     time.Duration
	}{
		{"the first backup", schedule{}, time.Hour, settleTime},
		{"a recent backup", schedule{complete: start.Add(-20 * time.Minute)}, time.Hour, 40 * time.Minute},
		{"an overdue backup", schedule{complete: start.Add(-2 * time.Hour)}, time.Hour, settleTime},
		{"after a failure", schedule{complete: start, failed: start.Add(time.Hour)}, time.Hour, time.Hour + retryTime},
		{"a short interval", schedule{failed: start}, time.Second, time.Second},
	} {
		test.plan.leading = start
		if got := test.plan.next(test.interval).Sub(start); got != test.want {
			t.Errorf("%s: the next backup is due after %v, want %v", test.name, got, test.want)
		}
	}
}

func TestFailingStoreFailsTheBackup(t *testing.T) {
	testbed.Simulate(t, testFailingStoreFailsTheBackup)
}

func testFailingStoreFailsTheBackup(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	store.Set(remotetest.Fault{Err: remote.ErrRefused})
	job := c.await(c.first().Create(t.Context()))
	if s := c.status(); job.State != api.JobFailed || !strings.Contains(s.Error, "refuses access") || s.Last != nil {
		t.Fatalf("the job is %+v, and the status %+v", job, s)
	}
	// A single failure of an upload is retried.
	failed := make(chan struct{}, 1)
	store.SetHook(func(op remote.Op, _ string) remotetest.Fault {
		if op == remote.OpPut {
			select {
			case failed <- struct{}{}:
				return remotetest.Fault{Err: remote.ErrDown}
			default:
			}
		}
		return remotetest.Fault{}
	})
	if b := c.backUp(); c.status().Error != "" || c.verify(b.ID).State != api.JobDone {
		t.Errorf("the status is %+v", c.status())
	}
}

func TestDamageIsReportedAndDoesNotSpread(t *testing.T) {
	testbed.Simulate(t, testDamageIsReportedAndDoesNotSpread)
}

func testDamageIsReportedAndDoesNotSpread(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	b := c.backUp()
	if job := c.verify(api.LatestBackup); job.State != api.JobDone || job.Progress.BytesDone != b.Bytes {
		t.Fatalf("%+v", job)
	}
	wantProblem := func(id, object, text string) {
		t.Helper()
		job := c.verify(id)
		if job.State != api.JobFailed || job.ProblemCount != 1 || !strings.Contains(job.Problems[0].Problem, object) ||
			!strings.Contains(job.Problems[0].Problem, text) {
			t.Fatalf("the verification is %+v, want %q about %s", job, text, object)
		}
	}

	damaged := c.table(b)["orders-0"].Pieces[0]
	store.Flip(damaged.Object, damaged.Offset+13) // the epoch, which a batch's own checksum does not cover
	wantProblem(b.ID, damaged.Object, "damaged")
	b = c.backUp()
	missing := c.table(b)["orders-0"].Pieces[0].Object
	if missing == damaged.Object {
		t.Fatal("the next backup uses the damaged object")
	}

	testkit.Must(t, store.Delete(t.Context(), missing))
	healed := c.backUp()
	wantProblem(b.ID, missing, "does not exist")
	if job := c.verify(healed.ID); job.State != api.JobDone {
		t.Errorf("the next backup uses the missing object: %+v", job)
	}

	last := c.backUp()
	store.Flip(remote.BackupsPrefix(last.Cluster)+last.ID, 100)
	list, err := c.first().List(t.Context(), "")
	if err != nil || list.Backups[0].ID != last.ID || !strings.Contains(list.Backups[0].Error, "damaged") {
		t.Errorf("the list is %+v: %v", list, err)
	}
	c.wantRefusal(api.RestoreRequest{Topic: "orders", As: "copy"}, "cannot be read")
}

func TestRuleT4KeptBackupsNameTheirObjects(t *testing.T) {
	testbed.Simulate(t, testRuleT4KeptBackupsNameTheirObjects)
}

func testRuleT4KeptBackupsNameTheirObjects(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1, "balsa.backup.retention.ms", "0")
	s := c.first()
	c.createTopic("deleted", 1)
	c.produce("deleted", 0, "a")
	old := c.backUp()
	c.deleteTopic("deleted")
	queuetest.DeclareQueues(t, s.queues, "jobs")
	queuetest.PublishBodies(t, s.queues, "jobs", "", "b")
	newest := c.backUp()
	sweep := func() (remote.Swept, error) {
		return s.store.Sweep(t.Context(), remote.Sweep{
			Referenced: func(ctx context.Context, clusters []string, keep func(string)) (bool, error) {
				return true, s.claims.Referenced(ctx, clusters, keep)
			},
			Confirm: func(context.Context) error { return nil },
		})
	}

	if swept, err := sweep(); err != nil || swept.DeletedObjects > 0 {
		t.Fatalf("new objects were deleted: %+v: %v", swept, err)
	}
	store.Age(2 * remote.Grace)
	m, err := s.env.catalog.open(t.Context(), "", newest.ID)
	testkit.Must(t, err)
	store.Flip(m.Table.Object, m.Table.Offset)
	if swept, err := sweep(); !errors.Is(err, errDamaged) || swept.DeletedObjects > 0 {
		t.Fatalf("objects were deleted although a kept backup cannot be read: %+v: %v", swept, err)
	}
	store.Flip(m.Table.Object, m.Table.Offset)

	// The old backup has a manifest, an image, a table and a piece.
	if swept, err := sweep(); err != nil || swept.DeletedObjects != 4 {
		t.Fatalf("the sweep is %+v: %v", swept, err)
	}
	c.wantRefusal(api.RestoreRequest{Backup: old.ID, Topic: "deleted"}, "no suitable backup")
	c.restore(api.RestoreRequest{Queue: "jobs", As: "copy"})
	queuetest.WantText(t, string(queuetest.GetOne(t, s.queues, "copy", queue.Acked).Message.Body), "b")
}

// mountPoint is a store that lists nothing from the first list of the prefix unmountAt on.
type mountPoint struct {
	remote.Store
	unmountAt atomic.Pointer[string]
	unmounted atomic.Bool
}

func (s *mountPoint) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	if at := s.unmountAt.Load(); at != nil && *at == prefix {
		s.unmounted.Store(true)
	}
	if s.unmounted.Load() {
		return nil
	}
	return s.Store.List(ctx, prefix, visit)
}

func TestRuleT4BackupsOfAnotherClusterAreKept(t *testing.T) {
	testbed.Simulate(t, testRuleT4BackupsOfAnotherClusterAreKept)
}

func testRuleT4BackupsOfAnotherClusterAreKept(t *testing.T) {
	memory := &remotetest.Memory{}
	old := startCluster(t, memory, 1)
	old.createTopic("orders", 1)
	last := old.backUp()
	old.kill()
	store := &mountPoint{Store: memory}
	c := startCluster(t, store, 1, "balsa.backup.retention.ms", "0")
	clusters := []string{c.backUp().Cluster, last.Cluster}
	memory.Age(2 * remote.Grace)
	_, err := c.first().store.RenewMarker(t.Context())
	testkit.Must(t, err)
	isKept := func() (kept bool, err error) {
		err = c.first().claims.Referenced(t.Context(), clusters, func(name string) {
			kept = kept || name == remote.BackupsPrefix(last.Cluster)+last.ID
		})
		return kept, err
	}

	if kept, err := isKept(); !kept || err != nil {
		t.Errorf("an empty backup supersedes the last backup of the other cluster: %v", err)
	}
	c.createTopic("mine", 1)
	c.backUp()
	if kept, err := isKept(); kept || err != nil {
		t.Errorf("a backup with a topic does not supersede the last backup of the other cluster: %v", err)
	}
	store.unmountAt.Store(new(remote.BackupsPrefix(last.Cluster)))
	if _, err := isKept(); !errors.Is(err, remote.ErrNoMarker) {
		t.Errorf("an unmounted directory gives %v", err)
	}
}
