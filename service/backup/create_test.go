package backup

import (
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/tiered"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestRuleT14BackupHasOneHistory(t *testing.T) {
	testbed.Simulate(t, testRuleT14BackupHasOneHistory)
}

func testRuleT14BackupHasOneHistory(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	for _, topic := range []string{"equal", "longer", "idle"} {
		c.createTopic(topic, 1)
		c.produce(topic, 0, "a")
	}
	c.produce("idle", 0, large(0))
	snapshot := t.TempDir()
	c.reboot(func() { testkit.Must(t, os.CopyFS(snapshot, os.DirFS(c.first().dir))) })
	c.produce("equal", 0, "undone")
	c.produce("longer", 0, "undone")
	before := c.table(c.backUp())

	c.reboot(func() { c.first().dir = snapshot })
	c.produce("equal", 0, "b")
	c.produce("longer", 0, "b", "c")
	b := c.backUp()
	if !before["equal-0"].sameAs(c.table(b)["equal-0"]) {
		t.Fatal("the broker has not used the index and the term again")
	}
	if b.Uploaded > 100<<10 {
		t.Errorf("an unchanged log was uploaded again: %d bytes", b.Uploaded)
	}
	for topic, want := range map[string][]string{"equal": {"a", "b"}, "longer": {"a", "b", "c"}} {
		c.restore(api.RestoreRequest{Topic: topic, As: topic + "-copy"})
		c.wantValues(topic+"-copy", 0, want...)
	}
}

func TestUploadsOutliveFailuresOfTheStore(t *testing.T) {
	testbed.Simulate(t, testUploadsOutliveFailuresOfTheStore)
}

func testUploadsOutliveFailuresOfTheStore(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, large(0))
	failFromManifest := func(err error, puts int32) {
		var failed atomic.Int32
		store.SetHook(func(op remote.Op, name string) (f remotetest.Fault) {
			reached := failed.Load() > 0 || strings.Contains(name, "/backups/")
			if op == remote.OpPut && reached && failed.Add(1) <= puts {
				f.Err = err
			}
			return f
		})
	}
	failFromManifest(remote.ErrRefused, 1000)
	if job := c.await(c.first().Create(t.Context())); job.State != api.JobFailed {
		t.Fatalf("the job is %+v", job)
	}
	failFromManifest(remote.ErrSlow, storeAttempts+2)
	if b := c.backUp(); b.Uploaded > 100<<10 || c.verify(b.ID).State != api.JobDone {
		t.Errorf("the backup is %+v", b)
	}
}

// The times in this test are simulated.
func TestThrottledBackupResumesInsideAPartition(t *testing.T) {
	testbed.Simulate(t, testThrottledBackupResumesInsideAPartition)
}

func testThrottledBackupResumesInsideAPartition(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1,
		"balsa.backup.upload.max.bytes.per.second", "100000", "balsa.backup.download.max.bytes.per.second", "1000000")
	c.createTopic("orders", 1, "segment.bytes", "524288")
	var values []string
	for i := range 10 {
		values = append(values, large(i))
	}
	c.produce("orders", 0, values...)
	_, err := c.first().Create(t.Context())
	testkit.Must(t, err)
	testkit.Until(t, "the draft is saved", func() bool { return c.image().Parameters.Get(draftKey) != "" })
	c.reboot()
	kept := c.keptObjects()

	b := c.backUp()
	if b.Uploaded > b.Bytes-smallBytes || b.TookMillis < b.Uploaded/110 || c.image().Parameters.Get(draftKey) != "" {
		t.Errorf("the backup is %+v", b)
	}
	if name := c.table(b)["orders-0"].Pieces[0].Object; !kept[name] {
		t.Errorf("a sweep would have deleted %s", name)
	}
	began := time.Now()
	c.restore(api.RestoreRequest{Topic: "orders", As: "copy"})
	if took := time.Since(began); took.Milliseconds() < b.Bytes/1100 {
		t.Errorf("%d bytes were downloaded in %v", b.Bytes, took)
	}
	c.wantValues("copy", 0, values...)
}

func (c *testCluster) keptObjects() map[string]bool {
	c.t.Helper()
	kept := map[string]bool{}
	keep := func(name string) { kept[name] = true }
	testkit.Must(c.t, c.first().claims.Referenced(c.t.Context(), []string{c.image().ClusterID}, keep))
	return kept
}

func TestSweepDecodesOnlyNewTables(t *testing.T) {
	testbed.Simulate(t, testSweepDecodesOnlyNewTables)
}

func testSweepDecodesOnlyNewTables(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 1)
	var reads atomic.Int32
	store.SetHook(func(op remote.Op, name string) remotetest.Fault {
		if op == remote.OpGet && strings.Contains(name, "/pieces/") {
			reads.Add(1)
		}
		return remotetest.Fault{}
	})
	needed := map[string]bool{}
	for _, topic := range []string{"a", "b", "c", "d"} {
		c.createTopic(topic, 1)
		c.produce(topic, 0, "x")
		needed[c.table(c.backUp())[topic+"-0"].Pieces[0].Object] = true
		c.deleteTopic(topic)
		manifests, err := c.first().env.catalog.listManifests(t.Context(), "")
		testkit.Must(t, err)
		reads.Store(0)
		kept, spared := c.keptObjects(), map[string]bool{}
		testkit.Must(t, c.first().claims.Spared(t.Context(), manifests, func(name string) { spared[name] = true }))
		for name := range needed {
			if !kept[name] || !spared[name] || reads.Load() > 2+2 {
				t.Fatalf("%s is kept: %v, and spared: %v, after %d tables", name, kept[name], spared[name], reads.Load())
			}
		}
	}
}

// All clusters of these tests use small pages, which covers the calls.
func TestPagesAreLimitedByTheirLists(t *testing.T) {
	all, joined := table{}, table{}
	for i := range int32(6) {
		all[meta.PartitionKey{Partition: i}] = &entry{Pieces: make([]piece, 25), Tiered: make([]tiered.Object, 25)}
	}
	for _, page := range all.pages(100) {
		maps.Copy(joined, page)
		if len(page) != 2 {
			t.Errorf("a page has %d entries", len(page))
		}
	}
	if !maps.Equal(joined, all) {
		t.Errorf("the pages have %d entries", len(joined))
	}
}

func TestExcludedTopicsAreRecorded(t *testing.T) {
	testbed.Simulate(t, testExcludedTopicsAreRecorded)
}

func testExcludedTopicsAreRecorded(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("logs-old", 1)
	c.backUp()
	const patterns = "logs-.*,scratch:1"
	c.change(meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"balsa.backup.topics.exclude": new(patterns)}})
	testkit.Until(t, "the setting applies", func() bool { return c.status().Exclude == patterns })
	c.createTopic("logs-new", 1)
	c.createTopic("orders", 1)
	queuetest.DeclareQueues(t, c.first().queues, "scratch:1")
	c.produce("logs-new", 0, large(0))
	const names = "logs-new, logs-old, scratch:1"
	b := c.backUp()
	if b.Topics != 1 || b.Queues != 0 || b.Uploaded > 100<<10 || strings.Join(b.Excluded, ", ") != names {
		t.Fatalf("the backup is %+v", b)
	}

	c.wantRefusal(api.RestoreRequest{Topic: "logs-new", As: "copy"}, "balsa.backup.topics.exclude")
	r := startCluster(t, store, 1)
	for _, restore := range []*api.Restore{
		c.restore(api.RestoreRequest{Topic: "logs-old", As: "copy"}), r.restore(api.RestoreRequest{}),
	} {
		notes := strings.Join(restore.Notes, " ")
		if !strings.Contains(notes, "balsa.backup.topics.exclude") || !strings.Contains(notes, "logs-old") {
			t.Errorf("the notes are %q", notes)
		}
	}
	if r.image().Topic("orders") == nil || r.image().Topic("logs-new") != nil {
		t.Error("the restore has created the wrong topics")
	}

	r.change(meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"balsa.backup.topics.exclude": new(".*")}})
	testkit.Until(t, "everything is excluded", func() bool { return r.status().Exclude == ".*" })
	if own := r.backUp(); r.verify(api.LatestBackup).Backup.ID != own.ID {
		t.Error("a cluster that excludes all its topics has verified the backup of another")
	}
}

func TestRequestRightAfterARestartWaitsForTheMetadata(t *testing.T) {
	testbed.Simulate(t, testRequestRightAfterARestartWaitsForTheMetadata)
}

func testRequestRightAfterARestartWaitsForTheMetadata(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 2)
	for _, b := range c.brokers {
		b.kill()
		c.boot(b)
		c.await(b.Create(t.Context()))
	}
}

func TestRequestOutlivesAControllerThatFailsDuringTheCall(t *testing.T) {
	testbed.Simulate(t, testRequestOutlivesAControllerThatFailsDuringTheCall)
}

func testRequestOutlivesAControllerThatFailsDuringTheCall(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 2)
	b := c.backUp()
	var received atomic.Bool
	store.SetHook(func(remote.Op, string) (f remotetest.Fault) {
		if !received.Swap(true) {
			f.Delay = time.Hour
		}
		return f
	})
	result := make(chan error, 1)
	go func() {
		_, err := c.brokers[1].Verify(t.Context(), b.ID)
		result <- err
	}()
	testkit.Until(t, "the controller serves the request", received.Load)
	c.reboot()
	testkit.Must(t, <-result)
}
