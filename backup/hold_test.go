package backup

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/queue/queuetest"
	"github.com/balsa-broker/balsa/remote/remotetest"
)

func wantNote(t *testing.T, r *api.Restore, text string) {
	t.Helper()
	if !strings.Contains(strings.Join(r.Notes, "\n"), text) {
		t.Errorf("the notes %q lack %q", r.Notes, text)
	}
}

func (c *testCluster) resume(r api.ResumeRequest) *api.Resumed {
	c.t.Helper()
	result, err := c.first().ResumeRestored(c.t.Context(), r)
	testkit.Must(c.t, err)
	return result
}

func (c *testCluster) wantReady(name string, want int64) {
	c.t.Helper()
	if ready, err := queuetest.CountReady(c.t, c.first().queues, name); ready != want || err != nil {
		c.t.Fatalf("queue %s has %d messages, want %d: %v", name, ready, want, err)
	}
}

func TestNothingExpiresInARestoredClusterUntilItIsResumed(t *testing.T) {
	testbed.Simulate(t, testNothingExpiresInARestoredClusterUntilItIsResumed)
}

func testNothingExpiresInARestoredClusterUntilItIsResumed(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	q := c.first().queues
	c.createTopic("orders", 1, "retention.ms", "20000")
	c.produce("orders", 0, "a")
	c.commitOffset("billing", "orders", 1)
	queuetest.DeclareWithDLQ(t, q, "wait", fieldtable.Table{"x-message-ttl": int64(20_000)})
	queuetest.DeclareDurable(t, q, "unused", fieldtable.Table{"x-expires": int64(20_000)})
	_, err := q.DeclareQueue(t.Context(), queue.Declare{VHost: "/", Name: "jobs", Durable: true, AutoDelete: true})
	testkit.Must(t, err)
	queuetest.PublishBodies(t, q, "wait", "", "a")
	queuetest.PublishBodies(t, q, "jobs", "20000", "a")
	queuetest.SubscribeAs(t.Context(), t, q, queue.Consume{VHost: "/", Queue: "jobs", Tag: "worker"})
	c.backUp()
	c.kill()

	r := startCluster(t, c.store, 1, "log.retention.check.interval.ms", "1000", "offsets.retention.minutes", "1",
		"offsets.retention.check.interval.ms", "1000")
	started := r.restore(api.RestoreRequest{})
	wantNote(t, started, "balsa backup resume")
	wantNote(t, started, "offsets.retention.minutes is 1")
	r.resume(api.ResumeRequest{DryRun: true})
	time.Sleep(90 * time.Second) // simulated
	r.wantValues("orders", 0, "a")
	r.wantOffset("billing", "orders", 1)
	r.wantReady("wait", 1)
	r.wantReady("jobs", 1)
	if held, resumed := r.status().Held, r.resume(api.ResumeRequest{}); held != 5 || len(resumed.Topics) != 5 {
		t.Errorf("%d were on hold, and %+v are resumed", held, resumed)
	}
	queuetest.AwaitReady(t, r.first().queues, "dead", 1)
	testkit.Until(t, "the records and the queues expire", func() bool {
		img := r.image()
		return r.replica("orders", 0).LogStart() == 1 && img.Topic("jobs") == nil && img.Topic("unused") == nil
	})
}

func TestCopyOfAQueueSendsNothing(t *testing.T) { testbed.Simulate(t, testCopyOfAQueueSendsNothing) }

func testCopyOfAQueueSendsNothing(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	q := c.first().queues
	queuetest.DeclareWithDLQ(t, q, "wait", fieldtable.Table{"x-message-ttl": int64(10_000)})
	queuetest.PublishBodies(t, q, "wait", "", "a", "b", "c")
	c.backUp()
	queuetest.AwaitReady(t, q, "dead", 3)
	c.change(meta.SetPolicy{Name: meta.QueueName{VHost: "/", Name: "short"}, Policy: meta.QueuePolicy{
		Pattern: "copy", ApplyTo: "queues", Definition: `{"max-length": 1}`,
	}})
	wantNote(t, c.restore(api.RestoreRequest{Queue: "wait", As: "copy"}), "resume --queue copy")
	queuetest.GetOne(t, q, "copy", queue.Rejected)
	if r := c.resume(api.ResumeRequest{}); len(r.Topics) != 0 || len(r.Skipped) != 1 {
		t.Errorf("%+v", r)
	}
	time.Sleep(10 * time.Second) // simulated
	c.wantReady("copy", 2)
	c.wantReady("dead", 3)
	c.resume(api.ResumeRequest{Queue: "copy"})
	queuetest.AwaitReady(t, q, "dead", 6)
	c.restore(api.RestoreRequest{Queue: "wait", As: "live", NoHold: true})
	queuetest.AwaitReady(t, q, "dead", 9)

	// Older brokers would ignore a hold.
	older := *c.image()
	older.Features.Levels = map[string]int16{meta.FeatureBalsa: meta.RemoteLevel}
	p := newPlan(api.RestoreRequest{}, backupContents{image: &older})
	p.topics = []meta.RestoreTopic{{From: older.Topic("wait").ID}}
	if err := p.planHold(&older, older.Topic("wait")); err == nil {
		t.Error("the queue is restored without a hold")
	}
	configs := map[string]string{}
	(&metadataImport{importOptions: importOptions{holds: true}, target: &older}).hold(&meta.Topic{}, configs)
	if !maps.Equal(configs, map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}) {
		t.Errorf("a topic gets %v", configs)
	}
}
