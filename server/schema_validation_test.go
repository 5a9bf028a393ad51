package server_test

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

const rejectsValue = "rejects the value"

var plainText = []byte("plain text")

// register registers a record schema without fields, and returns the encodings of its ID and GUID.
func (x *publishers) register(subject, name string) (id, guid []byte) {
	x.t.Helper()
	schema := fmt.Sprintf(`{"type":"record","name":%q,"fields":[]}`, name)
	response := x.post("/registry/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, schema))
	var ref frame.Ref
	if err := json.Unmarshal([]byte(strings.TrimPrefix(response, "200 ")), &ref); err != nil {
		x.t.Fatal(response)
	}
	return frame.Ref{ID: ref.ID}.Append(nil), ref.Append(nil)
}

// startValidating starts a broker whose topic "orders" and queue "jobs" validate values. Both accept the first value.
// The second one names a schema of another subject.
func startValidating(t *testing.T) (x *publishers, valid, foreign []byte) {
	x = startPublishers(t, nil)
	testkit.Must(t, x.create("orders", 1, config.ValueValidation, "true"))
	// Until a new broker knows the cluster's time, it asks the Kafka producers of queues to try again (rule Q16).
	testkit.Until(t, "the broker knows the time", func() bool { return x.Services().Node.MedianTime().Known })
	x.declare("jobs", nil)
	testkit.Must(t, x.set("jobs", config.ValueValidation, "true"))
	x.mentions(x.produce("orders", record.Builder{}, frame.Ref{ID: 1}.Append(nil)), "INVALID_RECORD") // no registry yet
	foreign, _ = x.register("other-value", "Other")
	valid, _ = x.register("orders-value", "Order")
	x.register("jobs-value", "Order")
	return x, valid, foreign
}

func (x *publishers) accepts(topic string, b record.Builder, values ...[]byte) {
	x.t.Helper()
	testkit.Must(x.t, kerr.ErrorForCode(x.produce(topic, b, values...).ErrorCode))
}

// transfer publishes with AMQP 1.0. The headers are alternating names and values.
func (x *publishers) transfer(address string, body []byte, headers ...any) error {
	c, err := amqp10test.Dial(x.Address, amqp10test.Options{})
	testkit.Must(x.t, err)
	defer c.Close()
	properties := amqp10test.Section(amqp10.DescribesApplicationProperties, amqp10.Map(headers))
	return c.Publish(address, properties, amqp10test.Data(body))
}

func TestSchemaValidationOverKafka(t *testing.T) {
	t.Parallel()
	x, valid, foreign := startValidating(t)
	large := slices.Concat(valid, make([]byte, 100<<10))
	for _, topic := range []string{"orders", "jobs"} {
		for _, codec := range []int8{record.CodecNone, record.CodecZstd} {
			b := record.Builder{Codec: codec}
			for _, invalid := range [][]byte{plainText, foreign} {
				p := x.produce(topic, b, valid, invalid)
				x.mentions(p, "INVALID_RECORD", rejectsValue, topic)
				if len(p.ErrorRecords) != 1 || p.ErrorRecords[0].RelativeOffset != 1 {
					t.Errorf("the response names the records %+v", p.ErrorRecords)
				}
			}
			x.accepts(topic, b, valid, nil, large)
		}
		x.awaitEnd(topic, 6)
	}
	x.mentions(x.transact("orders", foreign), "INVALID_RECORD")
	testkit.Must(t, x.transact("orders", valid))

	testkit.Must(t, x.set("orders", config.KeyValidation, "true"))
	x.mentions(x.produce("orders", record.Builder{}, valid), "INVALID_RECORD", "rejects the key")
	_, guid := x.register("orders-key", "Key")
	var keyed record.Builder
	keyed.Add(1, plainText, valid, record.Header{Key: []byte(frame.KeyHeader), Value: guid})
	x.accepts("orders", keyed)

	for strategy, subject := range map[string]string{
		"RecordNameStrategy": "Order", "TopicRecordNameStrategy": "jobs-Order",
	} {
		testkit.Must(t, x.set("jobs", config.ValueStrategy, strategy))
		x.mentions(x.produce("jobs", record.Builder{}, valid), "INVALID_RECORD")
		x.register(subject, "Order")
		x.accepts("jobs", record.Builder{}, valid)
	}
}

func TestSchemaValidationAcknowledgesTheRetryOfAStoredBatch(t *testing.T) {
	t.Parallel()
	x, b := startPublishers(t, nil), record.Builder{HasProducer: true, ProducerID: 7}
	testkit.Must(t, x.create("orders", 1))
	x.accepts("orders", b, plainText)
	testkit.Must(t, x.set("orders", config.ValueValidation, "true"))
	x.accepts("orders", b, plainText)
	x.mentions(x.produce("orders", b, plainText, plainText), "OUT_OF_ORDER_SEQUENCE_NUMBER")
	b.BaseSequence = 1
	x.mentions(x.produce("orders", b, plainText), "INVALID_RECORD")
	x.awaitEnd("orders", 1)
}

func TestSchemaValidationOverAMQPAndHTTP(t *testing.T) {
	t.Parallel()
	x, valid, foreign := startValidating(t)
	delayed := rabbit.Table{message.HeaderDelay: 1}
	for _, queue := range []string{"orders", "jobs"} {
		post := func(body []byte) string {
			const form = `{"routing_key":%q,"payload":%q,"payload_encoding":"base64","properties":{}}`
			return x.post(publishPath, fmt.Sprintf(form, queue, base64.StdEncoding.EncodeToString(body)))
		}
		for _, invalid := range [][]byte{nil, plainText, foreign} {
			x.mentions(x.publish("", queue, invalid, nil), "406", rejectsValue)
			x.mentions(x.publish("", queue, invalid, delayed), "406", rejectsValue)
			x.mentions(x.transfer(queue, invalid), "rejected", rejectsValue)
			x.mentions(x.transfer(queue, invalid, message.HeaderDelay, int64(1)), "rejected", rejectsValue)
			x.mentions(post(invalid), "400", rejectsValue)
		}
		x.mentions(x.publish("", queue, valid, rabbit.Table{frame.ValueHeader: 1}), "406", "header")
		testkit.Must(t, x.publish("", queue, valid, nil))
		testkit.Must(t, x.publish("", queue, valid, delayed))
		testkit.Must(t, x.publish("", queue, plainText, rabbit.Table{frame.ValueHeader: valid}))
		x.mentions(post(valid), "200")
		testkit.Must(t, x.transfer(queue, valid))
		testkit.Must(t, x.transfer(queue, valid, message.HeaderDelay, int64(1)))
		testkit.Must(t, x.transfer(queue, plainText, frame.ValueHeader, valid))
		x.awaitEnd(queue, 7)
	}
	x.mentions(x.publish("", "%DELAY%orders", foreign, nil), "406", rejectsValue)
	delays := x.Services().Node.Image().Queue("/", "%DELAY%orders").Name
	x.mentions(x.produce(delays, record.Builder{}, foreign), "INVALID_RECORD")

	// Neither the other targets of a message nor the other messages of a transaction are stored.
	x.declare("free", nil)
	x.mentions(x.publish("", "free", foreign, rabbit.Table{"CC": []any{"jobs"}}), "406", rejectsValue)
	commit := func(body []byte) error {
		ch := x.channel()
		testkit.Must(t, ch.Tx())
		for _, queue := range []string{"free", "jobs"} {
			testkit.Must(t, ch.PublishWithContext(t.Context(), "", queue, false, false, rabbit.Publishing{Body: body}))
		}
		return ch.TxCommit()
	}
	x.mentions(commit(foreign), "406", rejectsValue)
	testkit.Must(t, commit(valid))
	x.awaitEnd("free", 1)
}

func TestSchemaValidationCoversForwardingButNotDeadLettering(t *testing.T) {
	t.Parallel()
	x, valid, foreign := startValidating(t)
	testkit.Must(t, x.channel().QueueBind("orders", "", "amq.fanout", false, nil))
	x.declare("forwards", rabbit.Table{meta.ForwardExchange: "amq.fanout"})
	testkit.Must(t, x.publish("", "forwards", foreign, nil))
	testkit.Must(t, x.publish("", "forwards", valid, nil))
	x.awaitEnd("%DLQ%forwards", 1)
	x.awaitEnd("orders", 1)

	x.declare("expires", rabbit.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
	testkit.Must(t, x.publish("", "expires", plainText, nil))
	x.awaitEnd("orders", 2)
}

func TestSchemaValidationCoversHalfMessagesButNotDecisions(t *testing.T) {
	t.Parallel()
	x, valid, foreign := startValidating(t)
	x.declare("checks", nil)
	x.declare("failed", nil)
	x.declare("checkout", rabbit.Table{
		meta.ForwardExchange: "", meta.ForwardKey: "jobs", meta.HalfCheck: "checks",
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed",
	})
	x.register("checkout-value", "Order")
	half := rabbit.Table{message.HeaderHalfID: "a"}
	commit := rabbit.Table{message.HeaderHalfID: "a", message.HeaderHalfDecision: message.Commit}
	batch := func(value []byte, table rabbit.Table) (b record.Builder) {
		var headers []record.Header
		for name, text := range table {
			headers = append(headers, record.Header{Key: []byte(name), Value: []byte(text.(string))})
		}
		b.Add(time.Now().UnixMilli(), nil, value, headers...)
		return b
	}
	for _, validatesItself := range []string{"false", "true"} {
		testkit.Must(t, x.set("checkout", config.ValueValidation, validatesItself))
		x.mentions(x.publish("", "checkout", foreign, half), "406", rejectsValue)
		x.mentions(x.transfer("checkout", foreign, message.HeaderHalfID, "a"), "rejected", rejectsValue)
		x.mentions(x.produce("checkout", batch(foreign, half)), "INVALID_RECORD")
		testkit.Must(t, x.publish("", "checkout", valid, half))
		testkit.Must(t, x.publish("", "checkout", nil, commit))
		x.accepts("checkout", batch(valid, half))
		x.accepts("checkout", batch(plainText, commit))
	}
	x.awaitEnd("jobs", 4)
	x.mentions(x.publish("", "jobs", plainText, commit), "406", rejectsValue)

	// The queue ignores a header of this size, so the record is a half message that passed for a decision.
	disguised := rabbit.Table{message.HeaderHalfID: "a", message.HeaderHalfDecision: strings.Repeat("x", 300_000)}
	x.accepts("checkout", batch(foreign, disguised))
	testkit.Must(t, x.publish("", "checkout", nil, commit))
	x.awaitEnd("failed", 1)
	x.awaitEnd("jobs", 4)
}

func TestSchemaValidationOverRocketMQ(t *testing.T) {
	t.Parallel()
	x, valid, foreign := startValidating(t)
	c := rocketmqtest.Dial(t, x.RocketMQAddress())
	fields := func(properties ...string) []wire.Field { return rocketmqtest.SendFields("orders", 0, properties...) }
	half := fields(wire.PropertyID, "half", wire.PropertyHalf, "true", "PGROUP", rocketmqtest.ProducerGroup)
	for _, body := range [][]byte{plainText, foreign, valid} {
		want := wire.MessageIllegal
		if bytes.Equal(body, valid) {
			want = wire.Success
		}
		var compressed bytes.Buffer
		w := zlib.NewWriter(&compressed)
		_, _ = w.Write(body)
		testkit.Must(t, w.Close())
		batch := (&wire.Message{Body: body}).AppendToBatch((&wire.Message{Body: valid}).AppendToBatch(nil))
		flagged := append(fields(), wire.Int("f", wire.SysCompressed))
		for kind, r := range map[string]*wire.Command{
			"plain":      c.Do(wire.SendMessageV2, body, fields()...),
			"delayed":    c.Do(wire.SendMessageV2, body, fields(wire.PropertyDelayMillis, "1")...),
			"half":       c.Do(wire.SendMessageV2, body, half...),
			"compressed": c.Do(wire.SendMessageV2, compressed.Bytes(), flagged...),
			"batch":      c.Do(wire.SendBatchMessage, batch, fields()...),
		} {
			if r.Code != want || (want != wire.Success && !strings.Contains(r.Remark, rejectsValue)) {
				t.Errorf("%s %q: %v %s", kind, body, r.Code, r.Remark)
			}
		}
	}
	c.Must(wire.EndTransaction, nil, wire.Text("producerGroup", rocketmqtest.ProducerGroup),
		wire.Text("msgId", "half"), wire.Int("commitOrRollback", wire.SysCommit))
	x.awaitEnd("orders", 6)
}

func TestSchemaValidationOnAnotherBroker(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string { return everyProtocol(t, nil) })
	x, registry := publishersOf(t, brokers[0]), publishersOf(t, brokers[2])
	_, errs := x.Services().Node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1}},
		Configs: map[string]string{config.ValueValidation: "true", config.ValueStrategy: "RecordNameStrategy"},
	}, {
		Name: "_schemas", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {3}},
		Configs: map[string]string{config.SchemaRegistry: "true", "cleanup.policy": "compact"},
	}}, false)
	for _, err := range errs {
		testkit.Must(t, err)
	}
	var known []byte
	for i := range 10 { // a schema is valid everywhere as soon as it is registered
		known, _ = registry.register(fmt.Sprint("R", i), fmt.Sprint("R", i))
		x.accepts("orders", record.Builder{}, known)
	}

	// Without the registry, an unknown schema gets errors after which clients retry.
	registry.Stop()
	unknown := frame.Ref{ID: 99}.Append(nil)
	c := rocketmqtest.Dial(t, x.RocketMQAddress())
	sent := c.Start(wire.SendMessageV2, unknown, rocketmqtest.SendFields("orders", 0)...)
	var others sync.WaitGroup
	others.Go(func() { x.mentions(x.publish("", "orders", unknown, nil), "541", "schema") })
	x.mentions(x.produce("orders", record.Builder{}, unknown), "NOT_ENOUGH_REPLICAS", "schema")
	others.Wait()
	if r := c.Await(sent); r.Code != wire.ServiceNotAvailable {
		t.Errorf("RocketMQ: %v %s", r.Code, r.Remark)
	}
	x.accepts("orders", record.Builder{}, known)
}

// BenchmarkSchemaValidation compares the rates of two topics, one of which validates values. It sends the same batches
// of 100-byte records to both in turn. The batches are prepared and there is one replica. With flush.policy=replicated,
// nothing is synced either, which is the worst case for the share that validation takes.
func BenchmarkSchemaValidation(b *testing.B) {
	for _, policy := range []string{"fsync", "replicated"} {
		b.Run(policy, func(b *testing.B) { benchmarkSchemaValidation(b, policy) })
	}
}

func benchmarkSchemaValidation(b *testing.B, policy string) {
	const records = 500
	for _, c := range []struct {
		name   string
		codec  int8
		header bool
	}{
		{"plain", record.CodecNone, false},
		{"lz4", record.CodecLZ4, false},
		{"zstd", record.CodecZstd, false},
		{"header", record.CodecNone, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			x := startPublishers(b, map[string]string{"balsa.flush.policy": policy})
			topics := []string{"without", "with"}
			testkit.Must(b, x.create(topics[0], 1))
			testkit.Must(b, x.create(topics[1], 1, config.ValueValidation, "true"))
			id, guid := x.register("with-value", "Order")
			var headers []record.Header
			if c.header {
				headers = []record.Header{{Key: []byte(frame.ValueHeader), Value: guid}}
			}
			builder, random := record.Builder{Codec: c.codec}, rand.New(rand.NewPCG(1, 2))
			for range records {
				builder.Add(time.Now().UnixMilli(), nil, fmt.Appendf(nil, "%s%95d", id, random.Uint64()), headers...)
			}
			batch := builder.Build()
			var times [2][]time.Duration
			for b.Loop() {
				for _, i := range random.Perm(2) {
					began := time.Now()
					testkit.Must(b, kerr.ErrorForCode(x.produceBatch(topics[i], batch).ErrorCode))
					times[i] = append(times[i], time.Since(began))
				}
			}
			var rates [2]float64 // from the 10th percentiles, which other processes and the disk hardly affect
			for i, list := range times {
				slices.Sort(list)
				rates[i] = records / list[len(list)/10].Seconds()
				b.ReportMetric(rates[i], "records/s-"+topics[i])
			}
			b.ReportMetric(100*(1-rates[1]/rates[0]), "%-slower")
		})
	}
}
