package backup

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// These tests act between the steps of a backup. integration/simulation tests the same rules under load and faults.

func (c *testCluster) commitOffset(group, topic string, offset int64) {
	c.t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Offset = offset
	req.Version, req.Group = 8, group
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic}}
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	testkit.Until(c.t, "the offset is committed", func() bool {
		id, err := c.first().groups.Find(c.t.Context(), group)
		return err == nil &&
			c.brokers[id-1].groups.OffsetCommit(c.t.Context(), req).Topics[0].Partitions[0].ErrorCode == 0
	})
}

func (c *testCluster) wantOffset(group, topic string, want int64) {
	c.t.Helper()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Group = 7, group
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	var resp *kmsg.OffsetFetchResponse
	testkit.Until(c.t, "the offset is fetched", func() bool {
		id, err := c.first().groups.Find(c.t.Context(), group)
		if err == nil {
			resp = c.brokers[id-1].groups.OffsetFetch(c.t.Context(), req)
		}
		return err == nil && resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0
	})
	if got := resp.Topics[0].Partitions[0].Offset; got != want {
		c.t.Errorf("group %s is at offset %d, want %d", group, got, want)
	}
}

// restoredFrom restores the backup of a job into a new cluster of one broker.
func (c *testCluster) restoredFrom(job *api.BackupJob) *testCluster {
	c.t.Helper()
	if job.State != api.JobDone || !job.Backup.Complete() {
		c.t.Fatalf("the backup is not complete: %+v %+v", job, job.Backup)
	}
	restored := startCluster(c.t, c.store, 1)
	restored.restore(api.RestoreRequest{Backup: job.Backup.ID})
	return restored
}

// After the marks, another broker may already have noted the end of the log to which a consumer writes its results. So
// nothing that is consumed from then on may count as consumed, and everything that is written must be included.
func TestRuleT8ConsumptionEndsBeforeTheRecords(t *testing.T) {
	testbed.Simulate(t, testRuleT8ConsumptionEndsBeforeTheRecords)
}

func testRuleT8ConsumptionEndsBeforeTheRecords(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	q := c.first().queues
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a", "b")
	c.commitOffset("billing", "orders", 1)
	queuetest.DeclareQueues(t, q, "in", "out")
	queuetest.PublishBodies(t, q, "in", "", "acknowledged", "moved")
	queuetest.GetOne(t, q, "in", queue.Acked)
	queuetest.AwaitReady(t, q, "in", 1)

	restored := c.restoredFrom(c.backUpWith(stepLast, func() {
		queuetest.PublishBodies(t, q, "out", "", "moved")
		queuetest.GetOne(t, q, "in", queue.Acked)
		queuetest.AwaitDrained(t, q, "in")
		c.produce("orders", 0, "c")
		c.commitOffset("billing", "orders", 3)
		_, err := c.replica("orders", 0).DeleteRecords(t.Context(), 3)
		testkit.Must(t, err)
	}))

	q = restored.first().queues
	for _, name := range []string{"in", "out"} {
		if ready, err := queuetest.CountReady(t, q, name); ready != 1 || err != nil {
			t.Fatalf("queue %s has %d messages: %v", name, ready, err)
		}
		if d := queuetest.GetOne(t, q, name, queue.Acked); string(d.Message.Body) != "moved" || d.Count < 2 {
			t.Errorf("queue %s delivers %+v", name, d)
		}
	}
	restored.wantValues("orders", 0, "a", "b", "c")
	restored.wantOffset("billing", "orders", 1)
}

// A message may be moved to a queue that is declared after the first step.
func TestRuleT8NewQueuesAreIncluded(t *testing.T) {
	testbed.Simulate(t, testRuleT8NewQueuesAreIncluded)
}

func testRuleT8NewQueuesAreIncluded(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	q := c.first().queues
	queuetest.DeclareQueues(t, q, "in")
	queuetest.PublishBodies(t, q, "in", "", "moved")
	restored := c.restoredFrom(c.backUpWith(stepMark, func() {
		queuetest.DeclareQueues(t, q, "new")
		queuetest.PublishBodies(t, q, "new", "", "moved")
		queuetest.GetOne(t, q, "in", queue.Acked)
		queuetest.AwaitDrained(t, q, "in")
	}))
	queuetest.WantEmpty(t, restored.first().queues, "in")
	if ready, err := queuetest.CountReady(t, restored.first().queues, "new"); ready != 1 || err != nil {
		t.Errorf("the new queue has %d messages: %v", ready, err)
	}
}

// A queue's first delayed message turns on admission with a command. The restore must not drop it with the others.
func TestRuleT8SettingsAfterTheMarkAreKept(t *testing.T) {
	testbed.Simulate(t, testRuleT8SettingsAfterTheMarkAreKept)
}

func testRuleT8SettingsAfterTheMarkAreKept(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	q := c.first().queues
	queuetest.DeclareQueues(t, q, "jobs")
	queuetest.PublishBodies(t, q, "jobs", "", "first")
	restored := c.restoredFrom(c.backUpWith(stepLast, func() {
		delay := amqp.Properties{Headers: fieldtable.Table{message.HeaderDelay: queuetest.Never}}
		testkit.Must(t, queuetest.SendOne(t, q, "", "jobs", "delayed", delay))
		queuetest.PublishBodies(t, q, "jobs", "", "last")
	}))
	got := queuetest.GetBodies(t, restored.first().queues, "jobs", 2)
	if !slices.Equal(got, []string{"first", "last"}) {
		t.Errorf("the queue delivers %q", got)
	}
}

// grantAll is a broker that coordinates all share groups, and lets them read every partition from its start.
type grantAll int32

func (g grantAll) Find(context.Context, string) (int32, error) { return int32(g), nil }

func (grantAll) ShareGrant(context.Context, string, meta.PartitionKey) (share.Grant, error) {
	return share.Grant{ID: 1, Start: share.Earliest}, nil
}

// acquire makes a new member of a share group acquire all available records of partition 0.
func (c *testCluster) acquire(topic string) (offsets []int64, accept func(offset int64)) {
	t := c.t
	t.Helper()
	c.replica(topic, 0)
	key, session := meta.PartitionKey{Topic: c.image().Topic(topic).ID}, c.first().shares.NewSession("workers")
	testkit.Until(t, "the partition is opened", func() bool { return session.Open(t.Context(), key) == nil })
	d, err := session.Acquire(key, share.Limits{Records: 100, Bytes: 1 << 20, MinOne: true})
	testkit.Must(t, err)
	defer d.Release()
	testkit.Must(t, d.Wait(t.Context()))
	for _, a := range d.Acquired {
		for offset := a.First; offset <= a.Last; offset++ {
			offsets = append(offsets, offset)
		}
	}
	return offsets, func(offset int64) {
		wait, err := session.Acknowledge(key, []share.Ack{{First: offset, Last: offset, Outcome: share.Accept}})
		testkit.Must(t, err)
		testkit.Must(t, wait(t.Context()))
	}
}

func TestRuleT8ShareGroupsEndAtTheMark(t *testing.T) {
	testbed.Simulate(t, testRuleT8ShareGroupsEndAtTheMark)
}

func testRuleT8ShareGroupsEndAtTheMark(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1,
		"group.share.max.record.lock.duration.ms", "3600000", "group.share.record.lock.duration.ms", "3600000")
	c.createTopic("orders", 1)
	c.produce("orders", 0, "held", "accepted before", "accepted after")
	_, accept := c.acquire("orders")
	accept(1)
	restored := c.restoredFrom(c.backUpWith(stepLast, func() {
		accept(2)
		c.produce("orders", 0, "new")
	}))
	if got, _ := restored.acquire("orders"); !slices.Equal(got, []int64{0, 2, 3}) {
		t.Errorf("the share group receives the offsets %v", got)
	}
}

// transaction writes one record to each of the first two partitions of a topic.
type transaction struct {
	c         *testCluster
	id, topic string
	who       txn.Identity
}

func (c *testCluster) beginTransaction(id, topic string) *transaction {
	c.t.Helper()
	ctx, coordinator := c.t.Context(), c.first().txn
	x := &transaction{c: c, id: id, topic: topic}
	testkit.Until(c.t, "the producer has its ID", func() bool {
		_, err := coordinator.Find(ctx, id)
		var code int16
		x.who, code = coordinator.InitProducerID(ctx, id, int32((10 * time.Minute).Milliseconds()), txn.None)
		return err == nil && code == 0
	})
	partitions := []txn.TopicPartition{{Topic: topic}, {Topic: topic, Partition: 1}}
	if code := coordinator.Add(ctx, id, x.who, partitions, 0); code != 0 {
		c.t.Fatalf("error code %d", code)
	}
	for i := range int32(2) {
		b := record.Builder{Transactional: true, HasProducer: true, ProducerID: x.who.ID, ProducerEpoch: x.who.Epoch}
		b.Add(time.Now().UnixMilli(), nil, []byte(id))
		p := c.replica(topic, i)
		guard := p.BeginTxnVerification(x.who.ID, x.who.Epoch)
		testkit.Must(c.t, p.AppendTxn(b.Build(), -1, guard, testkit.Timeout).Result().Err)
	}
	return x
}

// commit commits the transaction, and writes its marker to partition 0 only.
func (x *transaction) commit() {
	t := x.c.t
	t.Helper()
	if _, code := x.c.first().txn.End(t.Context(), x.id, x.who, true, false); code != 0 {
		t.Fatalf("error code %d", code)
	}
	marker := partition.Marker{ProducerID: x.who.ID, ProducerEpoch: x.who.Epoch, Commit: true}
	testkit.Must(t, x.c.replica(x.topic, 0).AppendMarker(t.Context(), marker, testkit.Timeout).Result().Err)
}

func (c *testCluster) wantTransactions(topic string, want ...string) {
	c.t.Helper()
	for i := range int32(2) {
		c.wantValues(topic, i, want...)
		p := c.replica(topic, i)
		producers, err := p.Producers()
		if p.LastStableOffset() != p.HighWatermark() || len(producers) > 0 || err != nil {
			c.t.Errorf("partition %d still has the producers %+v: %v", i, producers, err)
		}
	}
}

func TestRuleT9TransactionsAreRestoredWholeOrNotAtAll(t *testing.T) {
	testbed.Simulate(t, testRuleT9TransactionsAreRestoredWholeOrNotAtAll)
}

func testRuleT9TransactionsAreRestoredWholeOrNotAtAll(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	c.createTopic("accounts", 2)
	c.beginTransaction("open", "accounts")
	c.beginTransaction("committed", "accounts").commit()
	job := c.await(c.first().Create(t.Context()))

	restored := c.restoredFrom(job)
	restored.wantTransactions("accounts", "committed")
	if x := restored.beginTransaction("open", "accounts"); x.who.ID < skipProducerIDs {
		t.Errorf("the restored cluster has allocated the producer ID %d", x.who.ID)
	}
	c.restore(api.RestoreRequest{Topic: "accounts", As: "copy"})
	c.wantTransactions("copy", "committed")
}

func TestRuleT9MarksAreTakenAgainAfterADecision(t *testing.T) {
	testbed.Simulate(t, testRuleT9MarksAreTakenAgainAfterADecision)
}

func testRuleT9MarksAreTakenAgainAfterADecision(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	c.createTopic("accounts", 2)
	x := c.beginTransaction("late", "accounts")
	restored := c.restoredFrom(c.backUpWith(stepLast, func() {
		c.first().txn.Pause(t.Context(), time.Minute).Resume() // ends the pause, as its time limit would
		x.commit()
	}))
	restored.wantTransactions("accounts", "late")
}

// A transaction that commits before the pause may be the first to store group offsets.
func TestRuleT8FirstGroupOffsetsAreIncluded(t *testing.T) {
	testbed.Simulate(t, testRuleT8FirstGroupOffsetsAreIncluded)
}

func testRuleT8FirstGroupOffsetsAreIncluded(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	restored := c.restoredFrom(c.backUpWith(stepPause, func() { c.commitOffset("billing", "orders", 1) }))
	restored.wantOffset("billing", "orders", 1)
}

// Another broker may note the end of a topic after this one has noted all its ends.
func TestSchemasEndAfterAllOtherLogs(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1, "balsa.flush.policy", "replicated")
		c.createTopic("orders", 1)
		c.createTopic("_schemas", 1, "balsa.schema.registry", "true", "cleanup.policy", "compact")
		c.produce("orders", 0, "early")
		restored := c.restoredFrom(c.backUpWith(stepLastSchemas, func() {
			c.produce("_schemas", 0, "schema")
			c.produce("orders", 0, "late")
		}))
		restored.wantValues("_schemas", 0, "schema")
		restored.wantValues("orders", 0, "early")
		if !restored.image().Topic("_schemas").HoldsRegistry() || !restored.replica("_schemas", 0).Config().Fsync {
			t.Errorf("the restored settings are %v", restored.image().Topic("_schemas").Configs)
		}
	})
}

func TestFirstSchemaDuringTheMarksIsIncluded(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.createTopic("orders", 1)
		restored := c.restoredFrom(c.backUpWith(stepLast, func() {
			c.createTopic("_schemas", 1)
			c.produce("_schemas", 0, "schema")
			c.produce("orders", 0, "uses it")
		}))
		restored.wantValues("_schemas", 0, "schema")
	})
}
