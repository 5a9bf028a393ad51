package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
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
	time.Sleep(90 * time.Second) // simulated
	effects := fmt.Sprint(r.resume(api.ResumeRequest{DryRun: true}).Effects)
	for _, want := range []string{"ms=20000 deletes up to 1 record", "1 message can be dead-lettered", "no consumer"} {
		if !strings.Contains(effects, want) {
			t.Errorf("the effects %s lack %q", effects, want)
		}
	}
	r.wantValues("orders", 0, "a")
	r.wantOffset("billing", "orders", 1)
	r.wantReady("wait", 1)
	r.wantReady("jobs", 1)
	if held, resumed := r.status().Held, r.resume(api.ResumeRequest{}); held != 4 || len(resumed.Topics) != 4 {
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
	c.deleteTopic("dead")
	if got := queueEffects(c.image(), c.image().Topic("wait"), heldCount{}); !strings.Contains(got[0], "not exist") {
		t.Errorf("without its dead-letter queue, a resume has the effects %q", got)
	}
}

func TestApplicationsWorkWithoutAResume(t *testing.T) {
	testbed.Simulate(t, testApplicationsWorkWithoutAResume)
}

func testApplicationsWorkWithoutAResume(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	q := c.first().queues
	sendHalf := func(id string) {
		p := amqp.Properties{Headers: fieldtable.Table{message.HeaderHalfID: id}}
		testkit.Must(t, queuetest.SendOne(t, q, "", "half", id, p))
	}
	c.createTopic("empty", 1)
	c.createTopic("ledger", 1, "retention.ms", "-1")
	c.createTopic("table", 1, "cleanup.policy", "compact")
	c.produce("ledger", 0, "a")
	c.produceKeyed("table", 0, []byte("key"), nil)
	queuetest.DeclareWithDLQ(t, q, "retry", fieldtable.Table{"x-message-ttl": int64(10_000)})
	queuetest.DeclareDurable(t, q, "jobs", fieldtable.Table{"x-message-ttl": int64(10_000)})
	queuetest.DeclareDurable(t, q, "checks", nil)
	queuetest.DeclareDurable(t, q, "half", fieldtable.Table{
		meta.ForwardExchange: "", meta.ForwardKey: "jobs", meta.HalfCheck: "checks",
		"x-half-check-after": int64(10_000), "x-half-check-interval": int64(3_600_000),
	})
	queuetest.PublishBodies(t, q, "retry", "", "old")
	queuetest.PublishBodies(t, q, "jobs", "", "old")
	sendHalf("old")
	c.backUp()
	c.kill()

	r := startCluster(t, c.store, 1)
	r.restore(api.RestoreRequest{})
	q = r.first().queues
	if img := r.image(); img.Topic("empty").OnHold() || img.Topic("ledger").OnHold() {
		t.Error("a topic in which nothing can expire is on hold")
	}
	if s := r.replica("table", 0).Config(); s.MinCompactionLag != 0 || s.DeleteRetention <= 24*time.Hour {
		t.Errorf("compaction waits for %v, and keeps tombstones for %v", s.MinCompactionLag, s.DeleteRetention)
	}
	settings := map[string]*string{"cleanup.policy": new("compact")}
	testkit.Must(t, r.first().node.Admin.AlterConfigs(t.Context(), admin.ResourceTopic, "table", settings, true))
	if !r.image().Topic("table").OnHold() {
		t.Error("replacing the settings has ended the hold")
	}
	time.Sleep(20 * time.Second) // simulated
	r.wantReady("checks", 0)
	queuetest.PublishBodies(t, q, "jobs", "", "new")
	queuetest.PublishBodies(t, q, "retry", "", "new")
	r.wantReady("retry", 2)
	sendHalf("new")
	queuetest.AwaitReady(t, q, "dead", 2)
	queuetest.AwaitReady(t, q, "checks", 2)
	queuetest.WantText(t, queuetest.GetBodies(t, q, "jobs", 1)[0], "old")
	queuetest.WantEmpty(t, q, "jobs")
	testkit.Until(t, "only table and half are on hold", func() bool { return r.status().Held == 2 })

	r.deleteTopic("retry")
	r.wantRefusal(api.RestoreRequest{Queue: "retry"}, "--cluster "+r.image().Restore.Cluster)
	r.restore(api.RestoreRequest{Queue: "retry", Cluster: r.image().Restore.Cluster})
	queuetest.GetOne(t, q, "retry", queue.Rejected)
	queuetest.AwaitReady(t, q, "dead", 3)
}
