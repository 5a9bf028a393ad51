package rocketmq_test

import (
	"bytes"
	"compress/zlib"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func batchOf(count int, body string) (batch []byte) {
	for i := range count {
		m := wire.Message{Flag: int32(i), Body: []byte(body), Properties: rocketmqtest.Properties(
			"UNIQ_KEY", fmt.Sprintf("%032X", i), "WAIT", "true", "TAGS", "tag")}
		batch = m.AppendToBatch(batch)
	}
	return batch
}

func deflated(body []byte) []byte {
	var out bytes.Buffer
	w := zlib.NewWriter(&out)
	w.Write(body)
	w.Close()
	return out.Bytes()
}

func TestSends(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()

	t.Run("a send creates its topic, also in a namespace", func(t *testing.T) {
		for _, topic := range []string{"orders", "shop%orders"} {
			expectCode(t, c.Do(wire.GetRoute, nil, wire.Text("topic", topic)), wire.TopicNotExist, topic)
			sent := c.Send(topic, 3, "first", "UNIQ_KEY", "ID")
			expectText(t, routeOf(t, c, topic), "[balsa 4 4 6]")
			m := c.Pull("g", topic, 3, 0)[0]
			expectText(t, fmt.Sprint(m.Topic, " ", m.Queue, " ", string(m.Body), " ", m.Properties.Text("UNIQ_KEY")),
				topic+" 3 first ID")
			expectText(t, sent.Text("msgId"), wire.MessageID(m.StoreHost, m.Position))
		}
		expectText(t, routeOf(t, c, wire.DefaultTopic), "[balsa 8 8 7]")
	})

	t.Run("sends keep their order, and batches stay whole", func(t *testing.T) {
		other, counts := b.dial(), []int{1, 700, 3, 1, 2000, 5}
		other.Encoding = wire.EncodingBinary
		var responses []<-chan *wire.Command
		for _, count := range counts {
			fields := rocketmqtest.SendFields("batches", 0, "UNIQ_KEY", "of the batch")
			responses = append(responses, c.Start(wire.SendBatchMessage, batchOf(count, strings.Repeat("x", 300)),
				fields...))
			other.Start(wire.SendMessageV2, []byte("between"), rocketmqtest.SendFields("batches", 0)...)
		}
		end := int64(0)
		for i, count := range counts {
			response := c.Await(responses[i])
			first, ids := response.Int("queueOffset"), strings.Split(response.Text("msgId"), ",")
			if response.Code != wire.Success || first < end || len(ids) != count {
				t.Fatalf("batch %d has %d IDs from offset %d on: %s", i, len(ids), first, response.Remark)
			}
			end = first + int64(count)
			for offset := first; offset < end; {
				for _, m := range other.Pull("g", "batches", 0, offset) {
					if n := offset - first; n < int64(count) {
						expectText(t, fmt.Sprint(m.Offset, m.Flag), fmt.Sprint(offset, n))
						expectText(t, m.Properties.Text("UNIQ_KEY")+wire.MessageID(m.StoreHost, m.Position),
							fmt.Sprintf("%032X", n)+ids[n])
					}
					offset++
				}
			}
		}
	})

	t.Run("long field names, any queue, and a compressed body", func(t *testing.T) {
		body := bytes.Repeat([]byte("large "), 1<<20)
		sent := c.Must(wire.SendMessage, deflated(body), wire.Text("topic", "large"), wire.Int("queueId", -1),
			wire.Int("sysFlag", wire.SysCompressed|wire.CompressionZlib), wire.Int("flag", 9))
		m := c.Pull("g", "large", int(sent.Int("queueId")), 0)[0]
		if !bytes.Equal(m.Body, body) || m.SysFlag != 0 || m.Flag != 9 {
			t.Errorf("%d bytes, system flag %x, flag %d", len(m.Body), m.SysFlag, m.Flag)
		}
	})

	t.Run("refusals", func(t *testing.T) {
		b.createTopic("small", 1, "max.message.bytes=1000")
		b.createTopic("compacted", 1, "cleanup.policy=compact")
		compressed := wire.Int("f", wire.SysCompressed)
		for _, r := range []struct {
			topic  string
			body   []byte
			field  wire.Field
			code   wire.Code
			remark string
		}{
			{"small", make([]byte, 1001), wire.Field{}, wire.MessageIllegal, "max.message.bytes"},
			{"small", batchOf(100, "x"), wire.Text("m", "true"), wire.MessageIllegal, "max.message.bytes"},
			{"small", deflated(make([]byte, 1<<20)), compressed, wire.MessageIllegal, "more than 1000 bytes"},
			{"small", []byte("plain"), compressed, wire.MessageIllegal, "cannot be decompressed"},
			{"small", batchOf(2, "x")[1:], wire.Text("m", "true"), wire.MessageIllegal, "do not add up"},
			{"small", nil, wire.Text("e", "x"), wire.MessageIllegal, "must be an integer"},
			{"small", nil, wire.Int("e", 1), wire.SystemError, "no queue 1"},
			{
				"small", nil, wire.Text("i", "a\x01"+strings.Repeat("x", wire.MaxProperties)), wire.MessageIllegal,
				"properties",
			},
			{"orders", make([]byte, wire.MaxBody+1), wire.Field{}, wire.MessageIllegal, "the body has"},
			{"compacted", nil, wire.Field{}, wire.MessageIllegal, "needs a key"},
			{"a b", nil, wire.Field{}, wire.MessageIllegal, "name of a topic"},
			{"__consumer_offsets", nil, wire.Field{}, wire.NoPermission, "reserved"},
			{"%HALF%producers", nil, wire.Field{}, wire.NoPermission, "reserved"},
		} {
			expectCode(t, c.Do(wire.SendMessageV2, r.body, append(rocketmqtest.SendFields(r.topic, 0), r.field)...),
				r.code, r.remark)
		}
		expectText(t, c.Send("small", 0, "fits").Text("queueOffset"), "0")
		expectCode(t, c.Do(9999, nil), wire.RequestNotSupported, "9999")
	})
}

func TestNoTopicIsCreatedIfTheSettingForbidsIt(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "auto.create.topics.enable=false")[0].dial()
	expectCode(t, c.Do(wire.GetRoute, nil, wire.Text("topic", wire.DefaultTopic)), wire.TopicNotExist,
		"auto.create.topics.enable")
	expectCode(t, c.Do(wire.SendMessageV2, nil, rocketmqtest.SendFields("orders", 0)...), wire.TopicNotExist,
		"auto.create.topics.enable")
}

func TestEachProtocolReadsTheOtherTwo(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	b.createTopic("orders", 1)
	rocket, kafka := b.dial(), b.kafkaClient(kgo.ConsumeTopics("orders"))
	connection, err := amqp.Dial("amqp://" + b.kafka)
	testkit.Must(t, err)
	defer connection.Close()
	channel, err := connection.Channel()
	testkit.Must(t, err)

	rocket.Send("orders", 0, "rocketmq", "KEYS", "k0", "TAGS", "t0", "UNIQ_KEY", "id0", "amount", "0")
	testkit.Must(t, kafka.ProduceSync(t.Context(), &kgo.Record{
		Topic: "orders", Key: []byte("k1"), Value: []byte("kafka"), Headers: []kgo.RecordHeader{
			{Key: "TAGS", Value: []byte("t1")},
			{Key: "message_id", Value: []byte("id1")},
			{Key: "amount", Value: []byte("1")},
		},
	}).FirstErr())
	testkit.Must(t, channel.Publish("", "orders", false, false, amqp.Publishing{
		Body: []byte("amqp"), MessageId: "id2", ContentType: "text/plain",
		Headers: amqp.Table{"KEYS": "k2", "TAGS": "t2", "amount": 2},
	}))

	var got []string
	for len(got) < 3 {
		for _, m := range rocket.Pull("g", "orders", 0, int64(len(got))) {
			p := m.Properties.Text
			got = append(got, strings.Join([]string{
				string(m.Body), p("KEYS"), p("TAGS"), p("UNIQ_KEY"), p("amount"),
				p("content_type"),
			}, ","))
		}
	}
	expectText(t, got, "[rocketmq,k0,t0,id0,0, kafka,k1,t1,id1,1, amqp,k2,t2,id2,2,text/plain]")

	fetched := kafka.PollRecords(t.Context(), 1).Records()[0]
	got = []string{string(fetched.Value), string(fetched.Key)}
	for _, h := range fetched.Headers[1:] {
		got = append(got, h.Key+"="+string(h.Value))
	}
	expectText(t, got, "[rocketmq k0 message_id=id0 TAGS=t0 amount=0]")

	testkit.Must(t, channel.Qos(10, 0, false))
	deliveries, err := channel.Consume("orders", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	testkit.Must(t, err)
	d := <-deliveries
	expectText(t, []any{
		string(d.Body), d.Headers["x-kafka-key"], d.Headers["TAGS"], d.Headers["message_id"],
		d.Headers["amount"],
	}, "[rocketmq k0 t0 id0 0]")

	// A queue takes sends too.
	_, err = channel.QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(t, err)
	rocket.Send("jobs", 0, "job")
	job, _, err := channel.Get("jobs", true)
	testkit.Must(t, err)
	expectText(t, string(job.Body), "job")
}

// The benchmarks measure a single broker together with its client. One operation is one message.
func BenchmarkMessages(b *testing.B) {
	for _, size := range []int{100, 1024} {
		for _, count := range []int{1, 100} {
			c, batch := start(b, 1)[0].dial(), batchOf(count, strings.Repeat("x", size))
			fields, stored := rocketmqtest.SendFields("bench", 0), int64(0)
			b.Run(fmt.Sprintf("send/%dB/batch=%d", size, count), func(b *testing.B) {
				b.ReportAllocs()
				for left := b.N; left > 0; left -= 64 * count {
					var responses [64]<-chan *wire.Command
					for i := range responses {
						responses[i] = c.Start(wire.SendBatchMessage, batch, fields...)
					}
					for _, response := range responses {
						expectCode(b, <-response, wire.Success, "")
					}
					stored += int64(64 * count)
				}
			})
			b.Run(fmt.Sprintf("pull/%dB/batch=%d", size, count), func(b *testing.B) {
				b.ReportAllocs()
				for done := int64(0); done < int64(b.N) && stored > 0; done += 32 {
					expectCode(b, <-c.Start(wire.PullMessage, nil,
						rocketmqtest.PullFields("g", "bench", 0, done%stored)...), wire.Success, "")
				}
			})
		}
	}
}
