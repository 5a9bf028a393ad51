package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func (c *testCluster) wantLost(topic, text string) {
	c.t.Helper()
	lost := c.status().Restore.Lost
	if !slices.ContainsFunc(lost, func(p api.BackupProblem) bool {
		return p.Topic == topic && strings.Contains(p.Problem, text)
	}) {
		c.t.Errorf("the losses %+v lack %q of %s", lost, text, topic)
	}
}

func TestDamagedPieceCostsOnlyItsRecords(t *testing.T) {
	testbed.Simulate(t, testDamagedPieceCostsOnlyItsRecords)
}

func testDamagedPieceCostsOnlyItsRecords(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 5)
	c.createTopic("pay", 2)
	queuetest.DeclareQueues(t, c.first().queues, "jobs")
	x := c.beginTransaction("aborted", "pay")
	var entries map[string]*entry
	for round, value := range []string{"a", "b", "c"} {
		for i := range int32(5) {
			c.produce("orders", i, value)
		}
		queuetest.PublishBodies(t, c.first().queues, "jobs", "", value)
		if round > 0 { // the abort marker is lost, and the producer's next marker commits
			marker := partition.Marker{
				ProducerID: x.who.ID, ProducerEpoch: x.who.Epoch + int16(round), Commit: round == 2,
			}
			testkit.Must(t, c.replica("pay", 0).AppendMarker(t.Context(), marker, testkit.Timeout).Result().Err)
		}
		c.produce("pay", 0, value)
		entries = c.table(c.backUp())
	}
	c.kill()
	for name, pieces := range map[string][]int{
		"orders-0": {0}, "orders-1": {1}, "orders-2": {2}, "orders-3": {0, 1, 2}, "jobs-0": {1}, "pay-0": {1},
	} {
		for _, i := range pieces {
			store.Flip(entries[name].Pieces[i].Object, entries[name].Pieces[i].Offset)
		}
	}

	r := startCluster(t, store, 1)
	r.restore(api.RestoreRequest{AllowPartial: true})
	r.kill()
	r.boot(r.first())
	r.awaitBrokers()
	for _, text := range []string{"offsets 0 to 0", "offsets 1 to 1", "offsets from 2 on", "offsets from 0 on"} {
		r.wantLost("orders", text)
	}
	for i, want := range []string{"b c new", "a c new", "a b new", "new", "a b c new"} {
		r.produce("orders", int32(i), "new")
		r.wantValues("orders", int32(i), strings.Fields(want)...)
	}
	if end := r.replica("orders", 1).HighWatermark(); end != 4 {
		t.Errorf("the log with a gap ends at offset %d", end)
	}
	r.wantValues("pay", 0, "a", "c")
	if got := queuetest.GetBodies(t, r.first().queues, "jobs", 2); !slices.Equal(got, []string{"a", "c"}) {
		t.Errorf("the queue delivers %q", got)
	}
	r.backUp()
	r.restore(api.RestoreRequest{Topic: "orders", As: "again"})
	r.wantValues("again", 1, "a", "c", "new")
}

func TestLostObjectsOfATieredTopic(t *testing.T) { testbed.Simulate(t, testLostObjectsOfATieredTopic) }

func testLostObjectsOfATieredTopic(t *testing.T) {
	memory := &remotetest.Memory{}
	store := remotetest.NewFaulty(memory)
	c := startCluster(t, store, 2)
	c.createTopic("history", 1, "remote.storage.enable", "true", "segment.bytes", "524288")
	c.produce("history", 0, large(0), large(1), large(2), large(3))
	p := c.replica("history", 0)
	testkit.Until(t, "the closed segments are uploaded, and have checkpoints", func() bool {
		last, _ := p.Tier().Last()
		return last == 2 && len(p.Checkpoints()) >= 4
	})
	e := c.table(c.backUp())["history-0"]
	c.deleteTopic("history")
	testkit.Must(t, memory.Delete(t.Context(), e.Tiered[1].Key()))

	// A restore starts although its objects cannot be listed in time, but does not end without them.
	store.SetHook(func(_ remote.Op, name string) remotetest.Fault {
		return remotetest.Fault{Hang: strings.Contains(name, "/topics/") && !c.image().Restore.Running()}
	})
	_, err := c.first().Restore(t.Context(), api.RestoreRequest{Topic: "history"})
	testkit.Must(t, err)
	c.awaitProblem(e.Tiered[1].Key())
	store.Set(remotetest.Fault{})
	_, err = c.first().CancelRestore(t.Context())
	testkit.Must(t, err)

	restore := func(name string, want ...string) {
		t.Helper()
		c.restore(api.RestoreRequest{Topic: "history", As: name, AllowPartial: true})
		c.wantLost(name, "offsets 1 to 1")
		c.produce(name, 0, "new")
		c.wantValues(name, 0, append(want, "new")...)
	}
	restore("no-object", large(0), large(2), large(3))
	memory.Flip(e.Checkpoint.Object, e.Checkpoint.Offset)
	restore("no-checkpoint", large(0), large(2), large(3))
	testkit.Must(t, memory.Delete(t.Context(), e.Pieces[0].Object))
	restore("no-tail", large(0), large(2))
	if job := c.verify(c.backUp().ID); job.State != api.JobDone {
		t.Errorf("the loss has spread to the next backup: %+v", job)
	}
}

func TestQueueIsRestoredWithoutItsCheckpoint(t *testing.T) {
	testbed.Simulate(t, testQueueIsRestoredWithoutItsCheckpoint)
}

func testQueueIsRestoredWithoutItsCheckpoint(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1, "log.retention.check.interval.ms", "1000")
	q := c.first().queues
	queuetest.DeclareQueues(t, q, "jobs")
	queuetest.PublishBodies(t, q, "jobs", "", "a", "b")
	queuetest.GetBodies(t, q, "jobs", 2)
	testkit.Until(t, "the messages are deleted", func() bool { return c.replica("jobs", 0).LogStart() == 2 })
	queuetest.PublishBodies(t, q, "jobs", "", "c")
	checkpoint := c.table(c.backUp())["jobs-0"].Checkpoint
	store.Flip(checkpoint.Object, checkpoint.Offset)
	c.restore(api.RestoreRequest{Queue: "jobs", As: "copy", AllowPartial: true})
	c.wantLost("copy", "no records")
	c.wantReady("copy", 1)
	queuetest.WantText(t, queuetest.GetBodies(t, q, "copy", 1)[0], "c")
}

func TestRefusalNamesAnUndamagedBackup(t *testing.T) {
	testbed.Simulate(t, testRefusalNamesAnUndamagedBackup)
}

func testRefusalNamesAnUndamagedBackup(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	var backups []*api.Backup
	for _, value := range []string{"a", "b", "c"} {
		c.produce("orders", 0, value)
		backups = append(backups, c.backUp())
	}
	piece := c.table(backups[2])["orders-0"].Pieces[1]
	store.Flip(piece.Object, piece.Offset)
	c.verify(backups[2].ID)
	c.wantRefusal(api.RestoreRequest{Topic: "orders", As: "copy"}, "Try backup "+backups[0].ID)
}
