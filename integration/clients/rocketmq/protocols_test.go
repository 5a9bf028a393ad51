package rocketmq

import (
	"cmp"
	"maps"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// parts is what a message must keep when another protocol reads it.
type parts struct{ key, tag, color string }

func TestEachProtocolReadsTheOthers(t *testing.T) {
	t.Parallel()
	const topic = "mixed"
	c := startBalsa(t, harness.Options{})
	c.createTopics(t, 1, topic)
	want := map[string]parts{ // by body
		"from RocketMQ": {"key-r", "tag-r", "red"}, "from Kafka": {"key-k", "tag-k", "green"}, "from AMQP": {"key-a", "tag-a", "blue"},
	}
	check := func(reader string, got map[string]parts) {
		if !maps.Equal(got, want) {
			t.Errorf("%s read %v, want %v", reader, got, want)
		}
	}

	m := message(topic, "from RocketMQ").WithTag("tag-r").WithKeys([]string{"key-r"})
	m.WithProperty("color", "red")
	send(t, c.producer(t), m)

	kafka, err := c.balsa.Client(kgo.ConsumeTopics(topic))
	testkit.Must(t, err)
	defer kafka.Close()
	testkit.Must(t, kafka.ProduceSync(deadline(t), &kgo.Record{
		Topic: topic, Key: []byte("key-k"), Value: []byte("from Kafka"),
		Headers: []kgo.RecordHeader{{Key: "TAGS", Value: []byte("tag-k")}, {Key: "color", Value: []byte("green")}},
	}).FirstErr())

	conn, err := amqp.Dial("amqp://" + c.balsa.Bootstrap()[0])
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	testkit.Must(t, ch.QueueBind(topic, "#", "amq.topic", false, nil))
	testkit.Must(t, ch.PublishWithContext(deadline(t), "amq.topic", "key-a", false, false, amqp.Publishing{
		Body: []byte("from AMQP"), Headers: amqp.Table{"TAGS": "tag-a", "color": "blue"},
	}))

	check("Kafka", readWithKafka(t, kafka, len(want)))
	check("AMQP", readWithAMQP(t, ch, topic, len(want)))
	var all, filtered inbox
	c.consume(t, "all", topic, "", all.handle)
	got := map[string]parts{}
	for _, m := range all.await(t, len(want)) {
		got[string(m.Body)] = parts{m.GetKeys(), m.GetTags(), m.GetProperty("color")}
	}
	check("RocketMQ", got)
	c.consume(t, "filtered", topic, "tag-k || tag-a", filtered.handle)
	filtered.expect(t, "from Kafka", "from AMQP")
}

func readWithKafka(t *testing.T, kafka *kgo.Client, n int) map[string]parts {
	got := map[string]parts{}
	for ctx := deadline(t); len(got) < n && ctx.Err() == nil; {
		for _, r := range kafka.PollFetches(ctx).Records() {
			headers := map[string]string{}
			for _, h := range r.Headers {
				headers[h.Key] = string(h.Value)
			}
			got[string(r.Value)] = parts{string(r.Key), headers["TAGS"], headers["color"]}
		}
	}
	return got
}

func readWithAMQP(t *testing.T, ch *amqp.Channel, stream string, n int) map[string]parts {
	testkit.Must(t, ch.Qos(n, 0, false))
	deliveries, err := ch.ConsumeWithContext(deadline(t), stream, "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	testkit.Must(t, err)
	got := map[string]parts{}
	for d := range deliveries {
		header := func(name string) string {
			if binary, ok := d.Headers[name].([]byte); ok {
				return string(binary)
			}
			text, _ := d.Headers[name].(string)
			return text
		}
		// A message from an AMQP client keeps its routing key. The others have their key in a header.
		got[string(d.Body)] = parts{cmp.Or(header("x-kafka-key"), d.RoutingKey), header("TAGS"), header("color")}
		if len(got) == n {
			break
		}
	}
	return got
}
