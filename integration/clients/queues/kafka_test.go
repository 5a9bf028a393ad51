package queues

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// kafka returns a Kafka client of the same brokers.
func kafka(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	differs(t, "it does not speak Kafka")
	server(t)
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(shared.cluster.Bootstrap()...), kgo.AlwaysRetryEOF()}, opts...)...)
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// readTopic reads n records of a topic from its start.
func readTopic(t *testing.T, topic string, n int) (out []*kgo.Record) {
	t.Helper()
	cl := kafka(t, kgo.ConsumeTopics(topic))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for len(out) < n {
		fs := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%s has %d records, want %d", topic, len(out), n)
		}
		out = append(out, fs.Records()...)
	}
	return out
}

// TestKafkaReadsMessages: a message of AMQP is a record whose value is the body. Scalar headers, priority and expiration are headers as text.
func TestKafkaReadsMessages(t *testing.T) {
	t.Parallel()
	kafka(t)
	c := connect(t)
	q, x := c.queue(nil), c.exchange("topic", nil)
	c.bind(q, "orders.*", x, nil)
	c.publish("", q, bodies("plain")...)
	c.publish(x, "orders.eu", amqp.Publishing{
		Body: []byte("routed"), Priority: 3, Expiration: "3600000",
		Headers: amqp.Table{"trace": "abc", "tries": int32(5), "nested": amqp.Table{"a": "b"}},
	})
	records := readTopic(t, q, 2)
	if r := records[0]; string(r.Value) != "plain" || r.Key != nil {
		t.Errorf("%q with key %q: the default exchange gives no key", r.Value, r.Key)
	}
	r := records[1]
	if string(r.Value) != "routed" || string(r.Key) != "orders.eu" {
		t.Errorf("%q with key %q", r.Value, r.Key)
	}
	headers := map[string]string{}
	for _, h := range r.Headers {
		headers[h.Key] = string(h.Value)
	}
	if headers["amqp"] == "" {
		t.Error("the header amqp is missing")
	}
	delete(headers, "amqp")
	if want := map[string]string{"trace": "abc", "tries": "5", "priority": "3", "expiration": "3600000"}; !maps.Equal(headers, want) {
		t.Errorf("headers %v, want %v", headers, want)
	}
}

// TestAMQPReadsRecords: a record of a Kafka producer is a message in the queue, and says where it stands.
func TestAMQPReadsRecords(t *testing.T) {
	t.Parallel()
	cl := kafka(t)
	c := connect(t)
	q := c.queue(nil)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{
		Topic: q, Key: []byte("k"), Value: []byte("from kafka"),
		Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("abc")}, {Key: "raw", Value: []byte{0xff}}, {Key: "priority", Value: []byte("7")}},
	}).FirstErr())
	testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: q, Key: []byte("gone")}).FirstErr())
	d := c.take(q, "from kafka")
	for name, want := range map[string]any{"trace": "abc", "x-kafka-key": "k", "x-kafka-partition": int32(0), "x-kafka-offset": int64(0)} {
		if d.Headers[name] != want {
			t.Errorf("header %s is %v (%T), want %v", name, d.Headers[name], d.Headers[name], want)
		}
	}
	if raw, _ := d.Headers["raw"].([]byte); !bytes.Equal(raw, []byte{0xff}) || d.Priority != 7 || d.RoutingKey != q || d.Timestamp.IsZero() {
		t.Errorf("headers %v, priority %d, routing key %q, timestamp %v", d.Headers, d.Priority, d.RoutingKey, d.Timestamp)
	}
	if null := c.take(q, ""); null.Headers["x-kafka-null"] != true {
		t.Errorf("a null value has headers %v", null.Headers)
	}
}

func deleteTopicAtEnd(t *testing.T, cl *kgo.Client, topic string) {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		_, err := kadm.NewClient(cl).DeleteTopic(ctx, topic)
		testkit.Must(t, err)
	})
}

// TestSamePartition: an exchange and a Kafka producer send a key to the same partition of a topic.
func TestSamePartition(t *testing.T) {
	t.Parallel()
	cl := kafka(t)
	topic := unique(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testkit.Must(t, shared.cluster.CreateTopic(ctx, topic, 7, 3, nil))
	c := connect(t)
	deleteTopicAtEnd(t, cl, topic)
	byKey, byHeader := c.exchange("fanout", nil), c.exchange("fanout", nil)
	c.bind(topic, "", byKey, nil)
	c.bind(topic, "", byHeader, amqp.Table{"x-record-key": "header:customer"})
	const keys = 50
	for i := range keys {
		key := fmt.Sprintf("customer-%d", i)
		testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte("kafka")}).FirstErr())
		c.publish(byKey, key, bodies("amqp")...)
		c.publish(byHeader, "whatever", amqp.Publishing{Body: []byte("amqp"), Headers: amqp.Table{"customer": key}})
	}
	partitions := map[string][]int32{}
	for _, r := range readTopic(t, topic, 3*keys) {
		partitions[string(r.Key)] = append(partitions[string(r.Key)], r.Partition)
	}
	if len(partitions) != keys {
		t.Errorf("%d keys, want %d", len(partitions), keys)
	}
	for key, p := range partitions {
		if len(p) != 3 || len(slices.Compact(p)) != 1 {
			t.Errorf("%s is in partitions %v", key, p)
		}
	}
}

// TestTopicIsStream: a plain topic is a stream for AMQP clients.
func TestTopicIsStream(t *testing.T) {
	t.Parallel()
	cl := kafka(t)
	topic := unique(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testkit.Must(t, shared.cluster.CreateTopic(ctx, topic, 1, 3, nil))
	testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("old")}).FirstErr())
	c := connect(t)
	_, err := c.QueueDeclare(topic, true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	testkit.Must(t, err)
	deleteTopicAtEnd(t, cl, topic)
	got, err := c.readFrom(topic, "first")
	testkit.Must(t, err)
	c.sibling().publish("", topic, bodies("new")...)
	for offset, want := range []string{"old", "new"} {
		d := next(t, want, got)
		if string(d.Body) != want || d.Headers["x-stream-offset"] != int64(offset) {
			t.Errorf("%q with %v, want %s at %d", d.Body, d.Headers, want, offset)
		}
		if d.RoutingKey != topic {
			t.Errorf("%q has the routing key %q, want %q", d.Body, d.RoutingKey, topic)
		}
		testkit.Must(t, d.Ack(false))
	}
}
