package queue_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// storedAt records the partition and offset of each message.
type storedAt struct {
	Confirms
	places sync.Map
}

func (s *storedAt) Stored(tags []uint64, partition int32, first int64) {
	for i, tag := range tags {
		s.places.Store(tag, fmt.Sprint(partition, "/", first+int64(i)))
	}
}

// A front end for another protocol needs no AMQP type, so this file must not import protocol/amqp.
func TestEngineWithoutAMQP(t *testing.T) { testbed.Simulate(t, testEngineWithoutAMQP) }

func testEngineWithoutAMQP(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	d := Declare{VHost: "/", Name: "jobs", Durable: true, Arguments: map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"}}
	_, err := s.DeclareQueue(ctx, d)
	Succeeds(t, err)
	confirmed := make(ConfirmChan, 1)
	for _, want := range []error{nil, rpc.ErrQueueFull} {
		_, err := s.Route("/", &message.Message{RoutingKey: "jobs", Body: []byte("job")}, nil, confirmed, 0)
		Succeeds(t, err)
		if err := <-confirmed; !errors.Is(err, want) {
			t.Fatalf("the publish ended with %v, want %v", err, want)
		}
	}

	c, wake := SubscribeAs(ctx, t, s, Consume{Queue: "jobs", Exclusive: true})
	delivery := TakeOne(t, c, wake)
	WantText(t, string(delivery.Message.Body), "job")
	c.Settle(Acked, delivery.Number)
	WantStored(t, s, KeyOf(s, "jobs"), 0)

	_, err = s.Consume(ctx, Consume{VHost: "/", Queue: "jobs"})
	WantRefusal(t, err, refusal.Forbidden, "exclusive consumer")
	_, err = s.Route("/", &message.Message{Exchange: "none"}, nil, confirmed, 0)
	WantRefusal(t, err, refusal.NotFound, "no exchange 'none'")
	d.Durable = false
	_, err = s.DeclareQueue(ctx, d)
	WantRefusal(t, err, refusal.Invalid, "inequivalent arg 'durable'")
}

// Brokers of older versions send and expect this encoding.
func TestRefusalsKeepTheirEncodingBetweenBrokers(t *testing.T) {
	encoded, err := json.Marshal(refusal.Errorf(refusal.Locked, "why"))
	Succeeds(t, err)
	WantText(t, string(encoded), `{"Code":405,"Text":"why"}`)
}

func TestPublishToAPartitionReportsTheOffset(t *testing.T) {
	testbed.Simulate(t, testPublishToAPartitionReportsTheOffset)
}

func testPublishToAPartitionReportsTheOffset(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	for _, kind := range []string{"classic", "stream"} {
		DeclareDurable(t, s, kind, map[string]any{"x-queue-type": kind, "x-partitions": 3})
		var at storedAt
		var other Confirms // its messages share batches with those of at
		third := meta.PartitionKey{Topic: s.Node.Image().Queue("/", kind).ID, Partition: 2}
		const count = 100
		for tag := range uint64(count) {
			m := &message.Message{RoutingKey: kind, Body: fmt.Append(nil, tag)}
			s.Enqueue(third, nil, m, &other, tag)
			s.Enqueue(third, []byte("k"), m, &at, tag)
		}
		testkit.Until(t, "all are confirmed", func() bool { return at.Count() == count })
		for tag := range uint64(count) {
			place, _ := at.places.Load(tag)
			WantText(t, fmt.Sprint(place, " ", at.Errs[tag]), fmt.Sprintf("2/%d <nil>", 2*tag+1))
		}
		found, err := s.Find(t.Context(), Search{VHost: "/", Queue: kind, Offset: new(int64(15)), Limit: 9, Body: -1})
		Succeeds(t, err)
		if f := found.Found; len(f) != 1 || f[0].Partition != 2 || string(f[0].Key) != "k" || string(f[0].Body) != "7" {
			t.Errorf("%s has %+v at offset 15", kind, f)
		}
	}
}

func TestConsumerWithZeroWindowGetsNothing(t *testing.T) {
	testbed.Simulate(t, testConsumerWithZeroWindowGetsNothing)
}

func testConsumerWithZeroWindowGetsNothing(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	for _, kind := range []string{"classic", "stream"} {
		DeclareDurable(t, s, kind, map[string]any{"x-queue-type": kind})
		c, wake := SubscribeAs(t.Context(), t, s, Consume{Queue: kind, Prefetch: consumer.ZeroWindow})
		PublishBodies(t, s, kind, "", "1", "2", "3")
		<-wake // the gateway has a message
		for _, want := range []string{"1", "2"} {
			if list := c.Take(10); len(list) > 0 {
				t.Fatalf("%s: %d deliveries through a window of zero", kind, len(list))
			}
			c.Limit(1)
			d := TakeOne(t, c, wake)
			WantText(t, string(d.Message.Body), want)
			c.Limit(consumer.ZeroWindow)
			c.Settle(Acked, d.Number)
		}
		c.Close()
	}

	// The queue reserves no more than one message for such a consumer.
	DeclareQueues(t, s, "shared")
	SubscribeAs(t.Context(), t, s, Consume{Queue: "shared", Prefetch: consumer.ZeroWindow})
	PublishBodies(t, s, "shared", "", "1", "2", "3")
	if ready, err := CountReady(t, s, "shared"); ready != 2 || err != nil {
		t.Errorf("%d messages are ready, want 2: %v", ready, err)
	}
}
