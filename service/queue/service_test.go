package queue_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Messages that are published at one broker reach a consumer at another, once, in order, and leave the queue when they are acknowledged.
func TestPublishAndConsume(t *testing.T) { testbed.Simulate(t, testPublishAndConsume) }

func testPublishAndConsume(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "orders")
	const count = 5000
	var heard Confirms
	go func() {
		for i := range count {
			m := message.Message{RoutingKey: "orders", Body: fmt.Appendf(nil, "%d", i)}
			brokers[1].Enqueue(key, nil, &m, &heard, uint64(i))
		}
	}()
	c, wake := Subscribe(t, brokers[2], key, 300)
	for next := 0; next < count; {
		list := c.Take(100)
		for _, d := range list {
			if string(d.Message.Body) != fmt.Sprint(next) || d.Count != 1 || d.Message.RoutingKey != "orders" {
				t.Fatalf("delivery %d is %+v, body %s", next, d, d.Message.Body)
			}
			next++
			c.Settle(Acked, d.Number)
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-time.After(Hangs):
				t.Fatalf("no delivery after %d", next)
			}
		}
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == count })
	for tag, err := range heard.Errs {
		if err != nil {
			t.Fatalf("message %d: %v", tag, err)
		}
	}
	testkit.Until(t, "the queue is empty", func() bool {
		st, err := brokers[0].RPC.Status(t.Context(), key)
		return err == nil && st.Ready == 0 && st.Unacked == 0 && st.Consumers == 1
	})
}

// Messages of any size up to the limit go through, however many are published at once.
func TestLargeMessages(t *testing.T) { testbed.Simulate(t, testLargeMessages) }

func testLargeMessages(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "films")
	sizes := []int{1 << 20, 10, 600 << 10, 500 << 10, 100, rpc.MaxMessage - 2<<10}
	for len(sizes) < 30 {
		sizes = append(sizes, 900<<10)
	}
	var heard Confirms
	for i, size := range sizes {
		body := bytes.Repeat([]byte{byte(i)}, size)
		brokers[1].Enqueue(key, nil, &message.Message{RoutingKey: "films", Body: body}, &heard, uint64(i))
	}
	c, wake := Subscribe(t, brokers[2], key, 0)
	for next := 0; next < len(sizes); {
		list := c.Take(10)
		for _, d := range list {
			if len(d.Message.Body) != sizes[next] || d.Message.Body[0] != byte(next) {
				t.Fatalf("message %d has %d bytes, want %d", next, len(d.Message.Body), sizes[next])
			}
			next++
			c.Settle(Acked, d.Number)
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-time.After(Hangs):
				t.Fatalf("no delivery after %d", next)
			}
		}
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == len(sizes) })
	for tag, err := range heard.Errs {
		if err != nil {
			t.Errorf("message %d: %v", tag, err)
		}
	}
	m := &message.Message{RoutingKey: "films", Body: make([]byte, rpc.MaxMessage)}
	if _, err := brokers[0].Route("/", m, nil, &heard, 0); err == nil {
		t.Error("a message over the limit is taken")
	}
}

// A client gets what it has just published, though the queue needs a moment for it.
func TestGetAfterPublish(t *testing.T) { testbed.Simulate(t, testGetAfterPublish) }

func testGetAfterPublish(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareQueues(t, s, "q")
	var heard Confirms
	for i := range 20 {
		body := fmt.Sprint(i)
		m := &message.Message{RoutingKey: "q", Body: []byte(body)}
		if routed, err := s.Route("/", m, nil, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
		d, c, _, err := s.Get(t.Context(), "/", "q", "")
		if err != nil || d == nil || string(d.Message.Body) != body {
			t.Fatalf("message %s: got %+v, %v", body, d, err)
		}
		c.Settle(Acked, d.Number)
	}
}

// Kafka's DeleteRecords purges a queue up to an offset. What a consumer holds stays until it is settled.
func TestDeleteRecordsPurges(t *testing.T) { testbed.Simulate(t, testDeleteRecordsPurges) }

func testDeleteRecordsPurges(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	PublishBodies(t, s, "work", "", "a", "b", "c", "d")
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID}
	log, ok := s.Node.Partition(key.Topic, key.Partition)
	if !ok {
		t.Fatal("the queue has no log")
	}
	if start, err := log.DeleteRecords(ctx, 1); err != nil || start != 1 {
		t.Fatalf("the log begins at %d, %v", start, err)
	}
	d, c, _, err := s.Get(ctx, "/", "work", "")
	if err != nil || d == nil || string(d.Message.Body) != "b" {
		t.Fatalf("%+v, %v", d, err)
	}
	if start, err := log.DeleteRecords(ctx, 3); !errors.Is(err, partition.ErrUnsettled) {
		t.Fatalf("the log begins at %d although a consumer holds the message at 1, %v", start, err)
	}
	c.Settle(Acked, d.Number)
	if err := c.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	if start, err := log.DeleteRecords(ctx, 3); err != nil || start != 3 {
		t.Fatalf("the log begins at %d, %v", start, err)
	}
	if d := GetOne(t, s, "work", Acked); string(d.Message.Body) != "d" {
		t.Errorf("%q is left", d.Message.Body)
	}
}
