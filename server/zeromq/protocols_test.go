package zeromq_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// mappings follows the table in docs/protocols.md. A nil key or list of sizes is absent.
var mappings = []struct {
	frames            []string
	key, value, sizes any
}{
	{[]string{"value"}, nil, "value", nil},
	{[]string{""}, nil, "", nil},
	{[]string{"\xffkey", "value"}, "\xffkey", "value", nil},
	{[]string{"", ""}, "", "", nil},
	{[]string{"key", "ab", "", "c"}, "key", "abc", "2,0,1"},
	{[]string{strings.Repeat("k", 1024), "v"}, strings.Repeat("k", 1024), "v", nil},
	{[]string{strings.Repeat("k", 1025), "v"}, nil, strings.Repeat("k", 1025) + "v", "1025,1"},
}

// text converts bytes to a string, and keeps nil.
func text(v any) any {
	if b, ok := v.([]byte); v == nil || (ok && b == nil) {
		return nil
	}
	return fmt.Sprintf("%s", v)
}

func TestKafkaClientsReadAndWriteTheSameStream(t *testing.T) {
	e := start(t).bind("--stream in")
	sender, subscriber, copies := e.dial("PUSH"), e.subscribe(), e.bind("--stream out").subscribe()
	client := e.kafka(kgo.ConsumeTopics("in"))
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	for _, m := range mappings {
		sender.Send(m.frames...)
		subscriber.Expect(m.frames...)
		fetches := client.PollRecords(ctx, 1)
		testkit.Must(t, fetches.Err())
		r := fetches.Records()[0]
		var sizes any
		for _, h := range r.Headers {
			expect(t, h.Key, "zeromq-frames")
			sizes = string(h.Value)
		}
		expect(t, [...]any{text(r.Key), text(r.Value), sizes}, [...]any{m.key, m.value, m.sizes})

		r = &kgo.Record{Topic: "out", Key: r.Key, Value: r.Value, Headers: r.Headers}
		testkit.Must(t, client.ProduceSync(ctx, r).FirstErr())
		copies.Expect(m.frames...)
	}
}

func TestAMQPClientsReadAndWriteTheSameQueue(t *testing.T) {
	e := start(t).bind("--queue in")
	sender, worker, channel := e.dial("PUSH"), e.bind("--queue out").dialWith(oldPuller), e.channel()
	deliveries, err := channel.Consume("in", "", true, false, false, false, nil)
	testkit.Must(t, err)
	for _, m := range mappings {
		sender.Send(m.frames...)
		d := nextDelivery(t, deliveries)
		got := [...]any{text(d.Headers["x-kafka-key"]), string(d.Body), d.Headers["zeromq-frames"]}
		expect(t, got, [...]any{m.key, m.value, m.sizes})

		testkit.Must(t, channel.Publish("", "out", false, false, amqp.Publishing{Headers: d.Headers, Body: d.Body}))
		worker.Expect(m.frames...)
	}
}

func TestKafkaClientsReadAndWriteTheSameQueue(t *testing.T) {
	e := start(t).bind("--queue tasks")
	e.dial("PUSH").Send("key", "a", "bc")
	e.awaitQueue("tasks", 1, 0)
	expect(t, strings.TrimSpace(e.run("consume tasks --format %k=%v")), "key=abc")
	testkit.Until(t, "the queue accepts Kafka records", func() bool { return e.Services().Node.MedianTime().Known })
	record := &kgo.Record{Topic: "tasks", Key: []byte("k"), Value: []byte("v")}
	testkit.Must(t, e.kafka().ProduceSync(t.Context(), record).FirstErr())
	worker := e.dialWith(oldPuller)
	worker.Expect("key", "a", "bc")
	worker.Expect("k", "v")
}

// The cleaner deletes records without a key.
func TestCompactedTopicNeedsKeys(t *testing.T) {
	b := start(t)
	b.run("topic create latest -c cleanup.policy=compact")
	dealer := b.bind("--stream latest --confirm").dial("DEALER")
	dealer.Send("1", "", "value")
	expectRefusal(t, dealer, "1", "needs a key")
	dealer.Send("2", "", "key", "value")
	dealer.Expect("2", "", "stored")

	channel := b.channel()
	testkit.Must(t, channel.Confirm(false))
	confirm, err := channel.PublishWithDeferredConfirm("", "latest", false, false, amqp.Publishing{})
	testkit.Must(t, err)
	expect(t, confirm.Wait(), false)
}

func TestSubscriberGetsTheRecordKeyOfAnAMQPMessage(t *testing.T) {
	e := start(t).bind("--stream weather")
	subscriber, channel := e.subscribe(), e.channel()
	for _, c := range []struct {
		routingKey, source string
		headers            amqp.Table
		frames             []string
	}{
		{"rain", "routing-key", nil, []string{"rain", "body"}},
		{"snow", "header:city", amqp.Table{"city": "Oslo"}, []string{"Oslo", "body"}},
		{"hail", "routing-key", amqp.Table{"x-kafka-key": "own"}, []string{"own", "body"}},
		{"wind", "none", nil, []string{"body"}},
		{"", "routing-key", nil, []string{"body"}},
	} {
		binding := amqp.Table{"x-record-key": c.source}
		testkit.Must(t, channel.QueueBind("weather", c.routingKey, "amq.direct", false, binding))
		m := amqp.Publishing{Headers: c.headers, Body: []byte("body")}
		testkit.Must(t, channel.Publish("amq.direct", c.routingKey, false, false, m))
		subscriber.Expect(c.frames...)
	}
}
