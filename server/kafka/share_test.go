package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/gateway"
)

func TestShareSessionEpochs(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, map[string]string{"group.share.max.share.sessions": "1"})
	w.produceN(3)
	m := w.join("a")
	w.is(m.acknowledge(false), protocol.InvalidShareSessionEpoch)
	w.is(m.fetch(m.request(acks(0, 0, accept))).ErrorCode, protocol.InvalidRequest)
	w.is(m.fetch(m.request()).ErrorCode, protocol.ShareSessionNotFound)
	m.epoch = 0
	if resp := m.conn.ask(m.request(), 1).(*kmsg.ShareFetchResponse); len(m.brings(resp, "0-2/1")) != 3 || resp.AcquisitionLockTimeoutMillis != 30_000 {
		t.Errorf("%+v", resp)
	}
	m.epoch = 5
	w.is(m.acknowledge(false), protocol.InvalidShareSessionEpoch)
	other := w.join("b")
	w.is(other.fetch(other.request()).ErrorCode, protocol.ShareSessionLimitReached)
	m.epoch = 0
	m.gets("0-2/2") // a new session first returns what the old one held
	m.epoch = finalEpoch
	w.is(m.acknowledge(false, acks(1, 1, accept)), 0)
	other.epoch = 0
	other.gets("0-0/3 2-2/3")
}

func TestShareAcknowledgements(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	w.produceN(6)
	m := w.join("a")
	m.gets("0-5/1")
	for _, bad := range [][]ackBatch{
		{acks(1, 0, accept)},
		{acks(-1, 0, accept)},
		{acks(0, 1)},
		{acks(0, 2, accept, accept)},
		{acks(0, 0, 5)},
		{acks(0, 0, -1)},
		{acks(0, 0, renew)},
		{acks(0, 1, accept), acks(1, 2, accept)},
	} {
		w.is(m.acknowledge(false, bad...), protocol.InvalidRequest)
	}
	w.is(m.acknowledge(false, acks(0, 0, accept), acks(6, 6, accept)), protocol.InvalidRecordState)
	w.stands(0, 6)
	w.is(m.acknowledge(true, acks(0, 5, renew)), 0)
	m.gets("2-2/2", acks(0, 4, accept, gap, release, reject, accept))
	w.stands(2, 2)
	w.is(m.acknowledge(false, acks(0, 1, accept)), 0)
	w.is(m.only(m.fetch(m.request(acks(4, 4, accept)))).AcknowledgeErrorCode, protocol.InvalidRecordState)

	req := m.request(acks(5, 5, renew))
	req.IsRenewAck = true
	w.is(m.fetch(req).ErrorCode, protocol.InvalidRequest)
	req.MaxBytes, req.MaxRecords = 0, 0
	m.brings(m.fetch(req), "")
	m.partition = 7
	w.is(m.only(m.fetch(m.request())).ErrorCode, protocol.UnknownTopicOrPartition)
}

// A client that prefetches cannot acknowledge its records while its next fetch waits.
func TestShareFetchDoesNotWaitForItsOwnLocks(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	w.is(w.set("share.partition.max.record.locks", "100"), 0)
	w.produceN(150)
	m := w.join("a")
	fetch := func(want string) {
		t.Helper()
		req := m.request()
		req.MaxWaitMillis = 300_000
		m.brings(m.conn.ask(req, 2).(*kmsg.ShareFetchResponse), want)
	}
	fetch("0-99/1")
	fetch("")
	w.is(m.acknowledge(false, acks(0, 99, accept)), 0)
	fetch("100-149/1")
}

// A fetch that waits wakes for new records, and for those that another member releases or loses with its connection.
func TestShareFetchWakes(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	a, b := w.join("a"), w.join("b")
	waits := func(m *sharer, then func(), want string) {
		t.Helper()
		req := m.request()
		req.MaxWaitMillis = 300_000
		m.conn.send(req, 2)
		then()
		m.brings(m.conn.read(req, 2).(*kmsg.ShareFetchResponse), want)
	}
	waits(a, func() { w.produceN(2) }, "0-1/1")
	waits(b, func() { w.is(a.acknowledge(false, acks(0, 0, release)), 0) }, "0-0/2")
	waits(b, func() { w.must(a.conn.Close()) }, "1-1/2")
}

func TestShareGroupBegins(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	w.is(w.set("share.auto.offset.reset", "latest"), 0)
	early := w.stranger("early")
	m := w.join("a")
	w.produceN(2)
	w.stands(-1, -1)
	m.gets("")
	w.is(w.set("share.auto.offset.reset", "earliest"), 0)
	w.produceN(1)
	early.gets("2-2/1") // it never joined

	w.is(w.set("share.auto.offset.reset", "latest"), 0)
	_, err := w.adm.UpdatePartitions(w.ctx, 2, "t")
	w.must(err)
	w.must(groupClient(t, w.addr, kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(w.ctx, &kgo.Record{Topic: "t", Partition: 1}).FirstErr())
	if resp := m.beat(1); resp.MemberEpoch != 2 || len(resp.Assignment.TopicPartitions[0].Partitions) != 2 {
		t.Errorf("%+v", resp)
	}
	added := w.stranger("added")
	added.partition = 1
	added.gets("0-0/1")

	w.id = w.createTopic("old", nil)
	w.is(m.only(w.stranger("x").fetch(w.stranger("x").request())).ErrorCode, protocol.UnknownTopicOrPartition) // nobody has subscribed
	w.is(w.set("share.auto.offset.reset", "by_duration:PT1H"), 0)
	w.is(m.beat(2, "old").ErrorCode, 0)
	w.produce(&kgo.Record{Topic: "old", Timestamp: time.Now().Add(-2 * time.Hour)})
	recent := w.stranger("recent")
	w.is(recent.only(recent.fetch(recent.request())).ErrorCode, protocol.OffsetNotAvailable)
	w.produce(&kgo.Record{Topic: "old"})
	recent.gets("1-1/1")
}

func TestShareOffsetsAreAlteredAndDeleted(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	w.produceN(10)
	w.stands(-1, -1)
	w.must(w.alter(4)) // creates the group
	w.stands(4, 6)
	m := w.join("a")
	m.gets("4-9/1")
	w.is(m.acknowledge(false, acks(4, 8, accept)), 0)
	if err := w.alter(0); !errors.Is(err, kerr.NonEmptyGroup) {
		t.Errorf("with a member: %v", err)
	}
	w.is(m.beat(-1).ErrorCode, 0)
	w.must(w.alter(7))
	m.gets("7-9/1") // the session is still open
	w.must(w.alter(100))
	w.stands(100, 0)
	w.must(w.alter(-1))
	w.stands(-1, -1)
	m.gets("0-9/1")

	deleted, err := w.adm.DeleteShareGroupOffsets(w.ctx, "g", "t", "missing")
	if err != nil || deleted["t"] != nil || !errors.Is(deleted["missing"], kerr.UnknownTopicOrPartition) {
		t.Fatal(deleted, err)
	}
	w.stands(-1, -1)
	w.is(m.acknowledge(false, acks(0, 0, accept)), protocol.InvalidRecordState)

	w.must(w.alter(9))
	_, err = w.adm.DeleteGroup(w.ctx, "g")
	w.must(err)
	if p, _ := w.s.node.Partition(w.id, 0); len(p.Shares().Snapshot()) > 0 {
		t.Error("the partition keeps the ledger of a deleted group")
	}
	w.join("b").gets("0-9/1")
}

func TestShareGroupReadsCommitted(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	w.is(w.set("share.isolation.level", "read_committed"), 0)
	producer := groupClient(t, w.addr, kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	transact := func() {
		w.must(producer.BeginTransaction())
		w.must(producer.ProduceSync(w.ctx, kgo.StringRecord("v")).FirstErr())
	}
	stable := func(offset int64) {
		p, _ := w.s.node.Partition(w.id, 0)
		testkit.UntilOK(t, "the expected state", func() error {
			if p.LastStableOffset() != offset {
				return errors.New("the marker is missing")
			}
			return nil
		})
	}
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} { // 0, 2 and 4, each with a marker behind
		transact()
		w.must(producer.EndTransaction(w.ctx, end))
	}
	transact()
	stable(6)
	w.produceN(1)
	m := w.join("a")
	if sent := m.gets("0-1/1 3-5/1"); slices.Contains(sent, 2) {
		t.Errorf("the aborted record is sent: %v", sent)
	}
	w.must(producer.EndTransaction(w.ctx, kgo.TryAbort))
	stable(9)
	m.gets("7-8/1", acks(0, 1, accept, gap), acks(3, 5, gap, accept, gap))
	w.stands(7, 2)
}

func TestShareGroupFilters(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	w.is(w.set("balsa.filter.sql", "amount >"), protocol.InvalidConfig)
	w.is(w.set("balsa.filter.tags", "a | b"), protocol.InvalidConfig)
	w.is(w.set("balsa.filter.sql", "amount > 100"), 0)
	w.is(w.set("balsa.filter.tags", "a || b"), 0)
	with := func(tag, amount string) *kgo.Record {
		return &kgo.Record{Headers: []kgo.RecordHeader{{Key: "TAGS", Value: []byte(tag)}, {Key: "amount", Value: []byte(amount)}}}
	}
	w.produce(with("a", "5"), with("c", "500"))
	w.produce(with("a", "101"), &kgo.Record{}, with("b", "1e3"), with("b", "200"), with("a", "x"))
	w.produceN(3)
	m := w.join("a")
	req := m.request()
	req.MaxRecords, req.ShareAcquireMode = 2, recordLimitMode
	if sent := m.brings(m.fetch(req), "2-2/1 4-4/1"); !slices.Equal(sent, []int64{2, 3, 4, 5, 6}) {
		t.Errorf("sent: %v", sent)
	}
	m.gets("4-4/2 5-5/1", acks(2, 2, accept), acks(4, 4, release))
	w.stands(4, 2)
}

func TestShareDeadLetters(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	enabled := map[string]*string{"errors.deadletterqueue.group.enable": new("true"), "max.message.bytes": new("1000")}
	w.createTopic("dlq.closed", nil)
	w.createTopic("letters", enabled)
	w.createTopic("dlq.t", enabled)
	for _, name := range []string{"dlq.missing", "dlq.closed", "letters", "__consumer_offsets"} {
		w.is(w.set("errors.deadletterqueue.topic.name", name), protocol.InvalidConfig)
	}
	w.is(w.set("errors.deadletterqueue.topic.name", "dlq.t"), 0)
	w.is(w.set("share.delivery.count.limit", "2"), 0)
	w.is(w.set("errors.deadletterqueue.copy.record.enable", "false"), 0)
	w.produceN(5)
	w.produce(kgo.KeyStringRecord("k", strings.Repeat("x", 2000)))
	m := w.join("a")
	m.gets("0-5/1")
	w.is(m.acknowledge(false, acks(0, 0, reject)), 0)
	w.is(w.set("errors.deadletterqueue.copy.record.enable", "true"), 0)
	m.gets("1-1/2", acks(1, 1, release))
	m.gets("", acks(1, 5, release, reject, reject, reject, reject)) // more than fits in one batch of the topic
	w.stands(6, 0)

	var got []string
	for reader := groupClient(t, w.addr, kgo.ConsumeTopics("dlq.t")); len(got) < 6; {
		fetches := reader.PollFetches(w.ctx)
		w.must(fetches.Err())
		for r := range fetches.RecordsAll() {
			line := fmt.Sprintf("%s=%s", r.Key, r.Value)
			for _, h := range r.Headers {
				line += fmt.Sprintf(" %s:%s", strings.TrimPrefix(h.Key, "__dlq.errors."), h.Value)
			}
			got = append(got, line)
		}
	}
	for i, want := range map[int]string{
		0: "= topic:t partition:0 offset:0 group:g delivery.count:1 message:Offset rejected by client.",
		1: "k=1 topic:t partition:0 offset:1 group:g delivery.count:2 message:Offset delivery count exceeded the threshold.",
		4: "k=4 topic:t partition:0 offset:4 group:g delivery.count:1 message:Offset rejected by client.",
		5: "= topic:t partition:0 offset:5 group:g delivery.count:1 message:Offset rejected by client.",
	} {
		if got[i] != want {
			t.Errorf("letter %d: %s\nwant %s", i, got[i], want)
		}
	}
}

func TestShareDeadLetterTopicIsCreated(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, map[string]string{"errors.deadletterqueue.auto.create.topics.enable": "true"})
	w.is(w.set("errors.deadletterqueue.topic.name", "dlq.new"), 0)
	w.produceN(1)
	m := w.join("a")
	m.gets("0-0/1")
	w.is(m.acknowledge(false, acks(0, 0, reject)), 0)
	if ends, err := w.adm.ListEndOffsets(w.ctx, "dlq.new"); err != nil || ends["dlq.new"][0].Offset != 1 {
		t.Error(ends, err)
	}
}

// Permission on the group is not enough, and revoking a topic permission affects an open session.
func TestShareRightsOnTopics(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	w := newShareStage(t, nil, withRights(t, &r))
	w.produceN(2)
	m := w.join("a")
	r.Only(t, "read group g", "read topic t")
	m.gets("0-1/1")
	w.stands(0, 2)
	r.Only(t, "read group g", "delete group g")
	p := m.only(m.fetch(m.request(acks(0, 0, accept))))
	w.is(p.ErrorCode, protocol.TopicAuthorizationFailed)
	w.is(p.AcknowledgeErrorCode, protocol.TopicAuthorizationFailed)
	w.is(m.acknowledge(false, acks(0, 0, accept)), protocol.TopicAuthorizationFailed)
	w.is(m.beat(1, "t").ErrorCode, protocol.TopicAuthorizationFailed)
	if groups, err := w.adm.DescribeShareGroups(w.ctx, "g"); !errors.Is(errors.Join(err, groups["g"].Err), kerr.TopicAuthorizationFailed) {
		t.Error(groups, err)
	}
	if all, err := w.adm.DescribeShareGroupOffsets(w.ctx, "g"); err != nil || len(all["g"].Offsets) > 0 {
		t.Error(all, err)
	}
	named := m.conn.ask(&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
		GroupID: "g", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}},
	}}}, 1).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics[0]
	if p := named.Partitions[0]; p.ErrorCode != protocol.TopicAuthorizationFailed || p.Lag != -1 || named.TopicID != [16]byte{} {
		t.Errorf("%+v", named)
	}
	w.is(m.beat(-1).ErrorCode, 0)
	if err := w.alter(1); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("alter: %v", err)
	}
	if deleted, err := w.adm.DeleteShareGroupOffsets(w.ctx, "g", "t"); !errors.Is(errors.Join(err, deleted["t"]), kerr.TopicAuthorizationFailed) {
		t.Error(deleted, err)
	}
	r.Everything()
	w.stands(0, 2)
}

func TestShareFetchIsThrottled(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	_, err := w.adm.AlterClientQuotas(w.ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("raw")}}, Ops: []kadm.AlterClientQuotaOp{{Key: meta.QuotaConsumerRate, Value: 1}},
	}})
	w.must(err)
	w.produceN(2)
	w.produceN(2)
	m := w.join("a")
	resp := m.fetch(m.request())
	if m.brings(resp, "0-1/1"); resp.ThrottleMillis == 0 {
		t.Error("the client is not throttled")
	}
}

func TestShareGroupsWaitForTheirFeature(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	downgrade := []meta.FeatureUpdate{{Name: meta.FeatureShare, Type: meta.SafeDowngrade}}
	w.must(w.s.node.(gateway.Cluster).UpdateFeatures(w.ctx, downgrade, false))
	m := w.stranger("a")
	w.is(m.beat(0, "t").ErrorCode, protocol.UnsupportedVersion)
	w.is(m.fetch(m.request()).ErrorCode, protocol.UnsupportedVersion)
	if err := w.alter(0); !errors.Is(err, kerr.UnsupportedVersion) {
		t.Error(err)
	}
}

// The broker writes a group's dead letters without a client. The user who sets their topic therefore needs permission
// to write to it and create it.
func TestShareDeadLetterTopicNeedsRights(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	w := newShareStage(t, map[string]string{"errors.deadletterqueue.auto.create.topics.enable": "true"}, withRights(t, &r))
	w.createTopic("dlq.t", map[string]*string{"errors.deadletterqueue.group.enable": new("true")})
	const setting, own, refused = "errors.deadletterqueue.topic.name", "alterconfigs group g", protocol.TopicAuthorizationFailed
	conn := dialRaw(t, w.addr)
	replace := func(name string) int16 {
		return conn.ask(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g", Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: setting, Value: &name}},
		}}}, 2).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode
	}
	r.Only(t, own)
	for _, name := range []string{"dlq.t", " dlq.t ", "dlq.new"} {
		w.is(w.set(setting, name), refused)
		w.is(replace(name), refused)
	}
	r.Only(t, own, "write topic dlq.*")
	w.is(w.set(setting, "dlq.new"), refused)
	w.is(w.set(setting, "dlq.t"), 0)
	r.Only(t, own)
	w.is(replace("dlq.t"), 0) // it stays as it is
	w.is(w.set(setting, ""), 0)
	r.Only(t, own, "write topic dlq.new", "create topic dlq.new")
	w.is(w.set(setting, "dlq.new"), 0)

	// Once the group reads a topic, its rejected records would reveal that topic.
	r.Everything()
	m := w.join("a")
	m.fetch(m.request())
	r.Only(t, own, "write topic dlq.t")
	w.is(w.set(setting, "dlq.t"), refused)
	r.Only(t, own, "write topic dlq.t", "read topic *")
	w.is(w.set(setting, "dlq.t"), 0)
}

// A share group removes messages from a queue, so the ACLs of the queue's name apply, even if its topic has another
// name.
func TestShareGroupNeedsTheRightOnAQueue(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	w := newShareStage(t, nil, withRights(t, &r))
	configs := map[string]*string{"balsa.queue": new(`{"durable":true,"name":"orders"}`)}
	for name, value := range (&meta.Queue{Durable: true}).TopicConfigs() {
		configs[name] = &value
	}
	w.id = w.createTopic("q", configs)
	w.is(w.set("balsa.queue", "q"), 0)
	m := w.stranger("a")
	w.is(m.beat(0, "q").ErrorCode, 0)
	r.Over(w.s.image)
	r.Only(t, "read group g", "read topic q", "deny read topic orders")
	w.is(m.only(m.fetch(m.request())).ErrorCode, protocol.TopicAuthorizationFailed)
	w.is(m.acknowledge(false, acks(0, 0, accept)), protocol.TopicAuthorizationFailed)
	r.Only(t, "read group g", "describe topic q")
	w.is(m.acknowledge(false, acks(0, 0, accept)), protocol.TopicAuthorizationFailed)
	r.Only(t, "read group g", "read topic orders")
	w.is(m.acknowledge(false, acks(0, 0, accept)), protocol.InvalidRecordState)
}

// A waiting fetch holds every partition that it names, including those that it forgets in the same request.
func TestShareFetchNamesFewPartitions(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	m := w.join("a")
	req := m.request()
	forgotten := kmsg.ShareFetchRequestForgottenTopicsData{TopicID: w.id}
	for p := range int32(maxSharePartitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p + 1})
		forgotten.Partitions = append(forgotten.Partitions, p+1)
	}
	req.ForgottenTopicsData = append(req.ForgottenTopicsData, forgotten)
	w.is(m.fetch(req).ErrorCode, protocol.InvalidRequest)
}
