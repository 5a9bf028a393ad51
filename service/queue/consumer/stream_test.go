package consumer_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// A consumer of a stream begins where it asks to, gets everything in order, and holds no more than its prefetch.
func TestStream(t *testing.T) { testbed.Simulate(t, testStream) }

func testStream(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "events")
	publish := func(from, to int) {
		var heard Confirms
		for i := from; i < to; i++ {
			brokers[0].Enqueue(key, nil, &message.Message{Exchange: "e", RoutingKey: "k", Body: fmt.Append(nil, i)}, &heard, uint64(i))
		}
		testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == to-from })
	}
	publish(0, 1000)
	end := 1000
	topic := brokers[1].Node.Image().TopicByID(key.Topic)
	for _, c := range []struct {
		offset any
		first  int
	}{{"first", 0}, {int32(700), 700}, {"next", 1000}, {time.Now().Add(-time.Hour), 0}, {"1h", 0}} {
		wake := make(chan struct{}, 1)
		f, err := consumer.ConsumeStream(brokers[1].Consumers, t.Context(), Consume{Queue: "events", Prefetch: 10, Arguments: fieldtable.Table{"x-stream-offset": c.offset}, Wake: func() {
			select {
			case wake <- struct{}{}:
			default:
			}
		}}, topic)
		if err != nil {
			t.Fatal(err)
		}
		if c.offset == "next" {
			publish(end, end+10)
			end += 10
		}
		for i, last := c.first, min(c.first+300, end); i < last; {
			list := f.Take(100)
			if len(list) > 10 {
				t.Fatalf("%d deliveries at once, the prefetch is 10", len(list))
			}
			for _, d := range list {
				p, err := wire.ReadProperties(d.Message.Properties)
				if err != nil || string(d.Message.Body) != fmt.Sprint(i) || p.Headers["x-stream-offset"] != int64(i) || d.Message.RoutingKey != "k" {
					t.Fatalf("from %v: message %d: %s with %v, %v", c.offset, i, d.Message.Body, p.Headers, err)
				}
				i++
				f.Settle(Acked, d.Number)
			}
			if len(list) == 0 {
				select {
				case <-wake:
				case <-time.After(Hangs):
					t.Fatalf("from %v: nothing after %d", c.offset, i)
				}
			}
		}
		f.Close()
	}
	for _, wrong := range []any{"tomorrow", int32(-1), "5x", "", true} {
		if _, err := options.ForStreamConsumer(topic, fieldtable.Table{"x-stream-offset": wrong}); err == nil {
			t.Errorf("x-stream-offset %v is taken", wrong)
		}
	}
	if _, err := consumer.ConsumeStream(brokers[0].Consumers, t.Context(), Consume{Queue: "events"}, &meta.Topic{}); err == nil {
		t.Error("a consumer without a prefetch is taken")
	}
}

// A consumer with a filter gets only what it asks for, also from brokers that it is not connected to, and while everything else is skipped.
func TestStreamFilter(t *testing.T) { testbed.Simulate(t, testStreamFilter) }

func testStreamFilter(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "events")
	var heard Confirms
	for i := range 2000 {
		p := wire.Properties{Headers: fieldtable.Table{"n": int32(i), "TAGS": []string{"odd", "even"}[(i+1)%2]}}
		brokers[0].Enqueue(key, nil, &message.Message{RoutingKey: "events", Properties: p.Append(nil), Body: fmt.Append(nil, i)}, &heard, uint64(i))
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == 2000 })
	topic := brokers[0].Node.Image().TopicByID(key.Topic)
	for i, c := range []struct {
		arguments fieldtable.Table
		want      []int
	}{
		{fieldtable.Table{"x-filter-sql": "n IN (1999, 700) OR n < 2"}, []int{0, 1, 700, 1999}},
		{fieldtable.Table{"x-filter-tags": "even || other", "x-stream-offset": int32(1995)}, []int{1996, 1998}},
	} {
		wake := make(chan struct{}, 1)
		if c.arguments["x-stream-offset"] == nil {
			c.arguments["x-stream-offset"] = "first"
		}
		f, err := consumer.ConsumeStream(brokers[i].Consumers, t.Context(), Consume{Queue: "events", Prefetch: 10, Arguments: c.arguments, Wake: func() {
			select {
			case wake <- struct{}{}:
			default:
			}
		}}, topic)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range c.want {
			list := f.Take(1)
			for len(list) == 0 {
				select {
				case <-wake:
					list = f.Take(1)
				case <-time.After(Hangs):
					t.Fatalf("%v: %d does not come", c.arguments, want)
				}
			}
			if string(list[0].Message.Body) != fmt.Sprint(want) {
				t.Fatalf("%v: got %s, want %d", c.arguments, list[0].Message.Body, want)
			}
			f.Settle(Acked, list[0].Number)
		}
		f.Close()
	}
	if _, err := consumer.ConsumeStream(brokers[0].Consumers, t.Context(), Consume{Queue: "events", Prefetch: 1, Arguments: fieldtable.Table{"x-filter-sql": "n ="}}, topic); err == nil {
		t.Error("an expression without an end is taken")
	}
}

// A consumer of a stream also gets what is written to partitions that the topic gets later.
func TestMorePartitions(t *testing.T) {
	t.Parallel()
	b := Cluster(t, 1)[0]
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	stream := Declare{VHost: "/", Name: "stream", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "stream"}}
	if _, err := b.DeclareQueue(ctx, stream); err != nil {
		t.Fatal(err)
	}
	wake := make(chan struct{}, 10)
	f, err := b.Consume(ctx, Consume{VHost: "/", Queue: "stream", Prefetch: 10, Wake: func() { wake <- struct{}{} }})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := b.Node.Admin.CreatePartitions(ctx, "stream", 3, nil, false); err != nil {
		t.Fatal(err)
	}
	key := meta.PartitionKey{Topic: b.Node.Image().Queue("/", "stream").ID, Partition: 2}
	b.Enqueue(key, nil, &message.Message{RoutingKey: "stream", Body: []byte("new")}, &Confirms{}, 1)
	select {
	case <-wake:
	case <-ctx.Done():
		t.Fatal("nothing comes from the new partition")
	}
	if list := f.Take(10); len(list) != 1 || string(list[0].Message.Body) != "new" {
		t.Errorf("%+v", list)
	}
}
