package queues

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// sharer is a member of a share group that has the name of its queue. It takes one message at a time.
type sharer struct {
	t *testing.T
	*kgo.Client
	acks chan error
}

// allowShare lets the share group with the name of a queue read that queue.
func allowShare(t *testing.T, queue string) {
	t.Helper()
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: queue,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "balsa.queue", Value: &queue}},
	}}}).RequestWith(t.Context(), kafka(t))
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

func share(t *testing.T, queue string) *sharer {
	t.Helper()
	allowShare(t, queue)
	s := &sharer{t: t, acks: make(chan error, 100)}
	s.Client = kafka(t, kgo.ShareGroup(queue), kgo.ConsumeTopics(queue), kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { s.acks <- results.Error() }))
	return s
}

// gets checks the next message.
func (s *sharer) gets(body string, delivery int32) *kgo.Record {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	fetches := s.PollFetches(ctx)
	testkit.Must(s.t, fetches.Err())
	if r := fetches.Records(); len(r) != 1 || string(r[0].Value) != body || r[0].DeliveryCount() != delivery {
		s.t.Fatalf("%d records, the first %q in delivery %d; want %q in delivery %d", len(r), r[0].Value, r[0].DeliveryCount(), body, delivery)
	}
	return fetches.Records()[0]
}

// says acknowledges a message, and waits for the confirmation.
func (s *sharer) says(r *kgo.Record, status kgo.AckStatus) {
	s.t.Helper()
	r.Ack(status)
	testkit.Must(s.t, next(s.t, "the answer to an acknowledgement", s.acks))
}

// A share group gets the messages of a queue by its priorities and delays, and what it settles is gone for AMQP clients.
func TestShareGroupOnAQueue(t *testing.T) {
	t.Parallel()
	kafka(t)
	c := connect(t)
	dead := c.queue(nil)
	q := c.queue(amqp.Table{"x-max-priority": int32(9), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	c.publish("", q,
		amqp.Publishing{Body: []byte("tomorrow"), Priority: 9, Headers: amqp.Table{"balsa-deliver-at": time.Now().Add(24 * time.Hour).UnixMilli()}},
		amqp.Publishing{Body: []byte("low"), Priority: 1}, amqp.Publishing{Body: []byte("high"), Priority: 7}, amqp.Publishing{Body: []byte("middle"), Priority: 4})
	s := share(t, q)
	s.says(s.gets("high", 1), kgo.AckAccept)
	s.says(s.gets("middle", 1), kgo.AckReject)
	c.comes(dead, "middle")
	s.says(s.gets("low", 1), kgo.AckRelease) // the last ready message: the client may have fetched the next one before a release
	s.says(s.gets("low", 2), kgo.AckAccept)
	c.publish("", q, bodies("held")...)
	s.gets("held", 1)
	c.empty(q)
	lag, err := kadm.NewClient(s.Client).DescribeShareGroupOffsets(t.Context(), q)
	testkit.Must(t, err)
	if o, _ := lag[q].Offsets.Lookup(q, 0); o.StartOffset != 0 || o.Lag != 2 {
		t.Errorf("%+v", o)
	}
	s.Close()
	if d := c.comes(q, "held"); !d.Redelivered {
		t.Error("the message is not marked as redelivered")
	}
	c.empty(q)
}

// A released message keeps its priority, so it comes again before the others. The test sends the requests itself, because a
// client may fetch the next message before it sends the release.
func TestShareGroupGetsAReleasedMessageByItsPriority(t *testing.T) {
	t.Parallel()
	cl, c := kafka(t), connect(t)
	q := c.queue(amqp.Table{"x-max-priority": int32(9)})
	const low, high, middle = 0, 1, 2 // offsets
	c.publish("", q, amqp.Publishing{Priority: 1}, amqp.Publishing{Priority: 7}, amqp.Publishing{Priority: 4})
	c.ready(q, 3)
	allowShare(t, q)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	joined, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: q, MemberID: "m", SubscribedTopicNames: []string{q}}).RequestWith(ctx, cl)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(joined.ErrorCode))
	topics, err := kadm.NewClient(cl).ListTopics(ctx, q)
	testkit.Must(t, err)
	leader := cl.Broker(int(topics[q].Partitions[0].Leader))

	var acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	for epoch, want := range []struct {
		offset   int64
		delivery int16
		answer   kgo.AckStatus
	}{{high, 1, kgo.AckRelease}, {high, 2, kgo.AckAccept}, {middle, 1, kgo.AckAccept}, {low, 1, kgo.AckAccept}} {
		resp, err := (&kmsg.ShareFetchRequest{
			GroupID: &q, MemberID: new("m"), ShareSessionEpoch: int32(epoch), MaxWaitMillis: 60_000, MaxBytes: 1 << 20, MaxRecords: 1,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topics[q].ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}}}},
		}).RequestWith(ctx, leader)
		testkit.Must(t, err)
		testkit.Must(t, kerr.ErrorForCode(resp.ErrorCode))
		p := resp.Topics[0].Partitions[0]
		testkit.Must(t, errors.Join(kerr.ErrorForCode(p.ErrorCode), kerr.ErrorForCode(p.AcknowledgeErrorCode)))
		if got := p.AcquiredRecords; len(got) != 1 || got[0].FirstOffset != want.offset || got[0].DeliveryCount != want.delivery {
			t.Fatalf("fetch %d acquires %+v, want offset %d in delivery %d", epoch, got, want.offset, want.delivery)
		}
		acks = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			{FirstOffset: want.offset, LastOffset: want.offset, AcknowledgeTypes: []int8{int8(want.answer)}},
		}
	}
}

// A release is a failed delivery: the queue retries it, and gives it up in the end.
func TestShareGroupGetsRetries(t *testing.T) {
	t.Parallel()
	kafka(t)
	c := connect(t)
	dead := c.queue(nil)
	q := c.queue(amqp.Table{"x-retries": int32(1), "x-delayed-retry-min": int32(50), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	s := share(t, q)
	c.publish("", q, bodies("bad")...)
	s.says(s.gets("bad", 1), kgo.AckRelease)
	s.says(s.gets("bad", 2), kgo.AckRelease)
	c.comes(dead, "bad")
}

func TestShareGroupMustNameItsQueue(t *testing.T) {
	t.Parallel()
	kafka(t)
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, bodies("mine")...)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	resp, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: q, MemberID: "m", SubscribedTopicNames: []string{q}}).RequestWith(ctx, kafka(t))
	testkit.Must(t, err)
	if !errors.Is(kerr.ErrorForCode(resp.ErrorCode), kerr.InvalidRequest) || !strings.Contains(*resp.ErrorMessage, "balsa.queue") {
		t.Errorf("%+v", resp)
	}
	c.take(q, "mine")
}

// A member that fetches from one broker at a time does not wait at an idle broker while a queue has a message for it. The idle
// broker is allowed to wait for longer than the test does.
func TestShareFetchDoesNotWaitWhileAQueueHasMessages(t *testing.T) {
	t.Parallel()
	cl, c := kafka(t), connect(t)
	q, idle := c.queue(nil), unique(t)
	allowShare(t, q)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testkit.Must(t, shared.cluster.CreateTopic(ctx, idle, 3, 3, nil))
	deleteTopicAtEnd(t, cl, idle)
	joined, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: q, MemberID: "m", SubscribedTopicNames: []string{q, idle}}).RequestWith(ctx, cl)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(joined.ErrorCode))
	topics, err := kadm.NewClient(cl).ListTopics(ctx, q, idle)
	testkit.Must(t, err)
	busy, elsewhere := topics[q].Partitions[0], topics[idle].Partitions[0]
	for _, p := range topics[idle].Partitions {
		if p.Leader != busy.Leader {
			elsewhere = p
		}
	}

	epochs := map[int32]int32{}
	fetch := func(p kadm.PartitionDetail, waitMillis int32) (acquired int) {
		t.Helper()
		const recordLimit = 1
		resp, err := (&kmsg.ShareFetchRequest{
			GroupID: &q, MemberID: new("m"), ShareSessionEpoch: epochs[p.Leader], ShareAcquireMode: recordLimit,
			MaxWaitMillis: waitMillis, MaxBytes: 1 << 20, MaxRecords: 1,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topics[p.Topic].ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: p.Partition}}}},
		}).RequestWith(ctx, cl.Broker(int(p.Leader)))
		testkit.Must(t, err)
		testkit.Must(t, kerr.ErrorForCode(resp.ErrorCode))
		epochs[p.Leader]++
		testkit.Must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
		return len(resp.Topics[0].Partitions[0].AcquiredRecords)
	}
	fetch(busy, 0) // the member becomes a consumer of the queue
	c.publish("", q, bodies("job")...)
	if fetch(elsewhere, 300_000) != 0 || fetch(busy, 300_000) != 1 {
		t.Fatal("the message is not delivered by the leader of its queue")
	}
}
