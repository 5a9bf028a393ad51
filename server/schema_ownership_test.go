package server_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// publishers is a broker with clients for all its protocols.
type publishers struct {
	*servertest.Broker
	t     testing.TB
	kafka *kgo.Client
	admin *kadm.Client
}

func everyProtocol(t testing.TB, more map[string]string) map[string]string {
	settings := map[string]string{
		"balsa.http.listen": loopback.Any(t), "balsa.rocketmq.listen": loopback.Any(t),
		"balsa.rocketmq.gateway.port": "0", "transaction.state.log.num.partitions": "1",
	}
	maps.Copy(settings, more)
	return settings
}

func startPublishers(t testing.TB, settings map[string]string) *publishers {
	return publishersOf(t, servertest.Start(t, everyProtocol(t, settings)))
}

func publishersOf(t testing.TB, b *servertest.Broker) *publishers {
	x := &publishers{Broker: b, t: t}
	x.kafka = x.client()
	x.admin = kadm.NewClient(x.kafka)
	return x
}

func (x *publishers) client(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(x.Address), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(10*time.Millisecond))...)
	testkit.Must(x.t, err)
	x.t.Cleanup(cl.Close)
	return cl
}

func (x *publishers) topic(name string) *meta.Topic { return x.Services().Node.Image().Topic(name) }

func (x *publishers) create(topic string, partitions int32, settings ...string) error {
	configs := map[string]*string{}
	for pair := range slices.Chunk(settings, 2) {
		configs[pair[0]] = &pair[1]
	}
	_, err := x.admin.CreateTopic(x.t.Context(), partitions, -1, configs, topic)
	return err
}

// set changes a topic's setting, or removes it if the value is empty.
func (x *publishers) set(topic, name, value string) error {
	change := kadm.AlterConfig{Name: name, Value: &value}
	if value == "" {
		change.Op = kadm.DeleteConfig
	}
	results, err := x.admin.AlterTopicConfigs(x.t.Context(), []kadm.AlterConfig{change}, topic)
	testkit.Must(x.t, err)
	return results[0].Err
}

// produce sends one batch with the given values, without retries.
func (x *publishers) produce(topic string, b record.Builder, values ...[]byte) kmsg.ProduceResponseTopicPartition {
	for _, v := range values {
		b.Add(time.Now().UnixMilli(), []byte("k"), v)
	}
	return x.produceBatch(topic, b.Build())
}

func (x *publishers) produceBatch(topic string, b record.Batch) kmsg.ProduceResponseTopicPartition {
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: x.topic(topic).ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}},
	}}
	resp, err := req.RequestWith(x.t.Context(), x.kafka.SeedBrokers()[0])
	testkit.Must(x.t, err)
	return resp.Topics[0].Partitions[0]
}

// transact writes a record in a transaction, which it then aborts.
func (x *publishers) transact(topic string, value []byte) error {
	cl := x.client(kgo.TransactionalID("t"))
	testkit.Must(x.t, cl.BeginTransaction())
	err := cl.ProduceSync(x.t.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: value}).FirstErr()
	testkit.Must(x.t, cl.EndTransaction(x.t.Context(), kgo.TryAbort))
	return err
}

func (x *publishers) channel() *rabbit.Channel {
	conn, err := rabbit.Dial("amqp://guest:guest@" + x.Address + "/")
	testkit.Must(x.t, err)
	x.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	testkit.Must(x.t, err)
	return ch
}

func (x *publishers) declare(queue string, arguments rabbit.Table) {
	_, err := x.channel().QueueDeclare(queue, true, false, false, false, arguments)
	testkit.Must(x.t, err)
}

// publish returns nil if an AMQP message is confirmed, or else the error that has closed its channel.
func (x *publishers) publish(exchange, key string, body []byte, headers rabbit.Table) error {
	ch := x.channel()
	closed := ch.NotifyClose(make(chan *rabbit.Error, 1))
	testkit.Must(x.t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirmWithContext(x.t.Context(), exchange, key, false, false,
		rabbit.Publishing{Body: body, Headers: headers})
	testkit.Must(x.t, err)
	switch {
	case confirm.Wait():
		return nil
	case !ch.IsClosed():
		return errors.New("nack")
	}
	return <-closed
}

// post returns the status and the body of the response.
func (x *publishers) post(path, body string) string {
	resp, err := http.Post("http://guest:guest@"+x.HTTPAddress()+path, "application/json", strings.NewReader(body))
	testkit.Must(x.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testkit.Must(x.t, err)
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

const publishPath = "/api/exchanges/%2F/amq.default/publish"

// awaitEnd waits until exactly that many records were written to a queue or topic.
func (x *publishers) awaitEnd(queue string, want int64) {
	x.t.Helper()
	node := x.Services().Node
	testkit.UntilOK(x.t, "the end of "+queue, func() error {
		if t := node.Image().Queue("/", queue); t == nil {
			return errors.New("no such queue")
		} else if p, ok := node.Partition(t.ID, 0); !ok {
			return errors.New("no replica")
		} else if got := p.HighWatermark(); got != want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// mentions checks that the text of a result has all the given parts.
func (x *publishers) mentions(result any, parts ...string) {
	x.t.Helper()
	if p, ok := result.(kmsg.ProduceResponseTopicPartition); ok {
		result = fmt.Sprint(kerr.ErrorForCode(p.ErrorCode), *cmp.Or(p.ErrorMessage, new("")))
	}
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(result), part) {
			x.t.Errorf("got %v, want %q", result, part)
		}
	}
}

const ownedByRegistry = "holds the schema registry"

func TestRegistryTopicRejectsWritesOnEveryRoute(t *testing.T) {
	t.Parallel()
	x, v := startPublishers(t, nil), []byte("v")
	testkit.Must(t, x.create("_schemas", 1, "cleanup.policy", "compact"))
	testkit.Must(t, x.channel().QueueBind("_schemas", "", "amq.fanout", false, nil))
	testkit.Must(t, kerr.ErrorForCode(x.produce("_schemas", record.Builder{}, v).ErrorCode)) // a user's own registry
	testkit.Must(t, x.set("_schemas", config.SchemaRegistry, "true"))

	x.mentions(x.produce("_schemas", record.Builder{}, v), "POLICY_VIOLATION", ownedByRegistry)
	x.mentions(x.transfer("_schemas", v), "rejected", ownedByRegistry)
	x.mentions(x.transact("_schemas", v), "POLICY_VIOLATION")
	x.mentions(x.publish("", "_schemas", v, nil), "403", ownedByRegistry)
	x.mentions(x.publish("", "_schemas", v, rabbit.Table{"balsa-delay": 1000}), "403", ownedByRegistry)
	x.mentions(x.publish("amq.fanout", "k", v, nil), "403", ownedByRegistry)
	x.mentions(x.channel().QueueBind("_schemas", "k", "amq.direct", false, nil), "403", ownedByRegistry)
	x.mentions(x.post(publishPath, `{"routing_key":"_schemas","payload":"v","properties":{}}`), "400", ownedByRegistry)
	rocket := rocketmqtest.Dial(t, x.RocketMQAddress())
	for _, properties := range [][]string{{"KEYS", "k"}, {"DELAY", "1"}, {wire.PropertyHalf, "true"}} {
		r := rocket.Do(wire.SendMessageV2, v, rocketmqtest.SendFields("_schemas", 0, properties...)...)
		if r.Code != wire.NoPermission || !strings.Contains(r.Remark, ownedByRegistry) {
			t.Errorf("RocketMQ, with the properties %v: %v %s", properties, r.Code, r.Remark)
		}
	}

	x.declare("forwards", rabbit.Table{meta.ForwardExchange: "", meta.ForwardKey: "_schemas"})
	testkit.Must(t, x.publish("", "forwards", v, nil))
	x.awaitEnd("%DLQ%forwards", 1)
	x.declare("expires", rabbit.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
	x.declare("witness", nil)
	testkit.Must(t, x.channel().QueueBind("witness", "", "amq.fanout", false, nil))
	testkit.Must(t, x.publish("", "expires", v, nil))
	x.awaitEnd("witness", 1)

	// The leader stops whatever a gateway sends without a check, such as a redriven message.
	var b record.Builder
	b.Add(1, v, v)
	key := meta.PartitionKey{Topic: x.topic("_schemas").ID}
	x.mentions(x.Services().Queues.Store(t.Context(), key, b.Build()), ownedByRegistry)
	x.awaitEnd("_schemas", 1)
}

func TestRegistryTopicKeepsItsRecordsUntilItIsReleased(t *testing.T) {
	t.Parallel()
	x, ctx := startPublishers(t, map[string]string{"balsa.flush.policy": "replicated"}), t.Context()
	owned := []string{config.SchemaRegistry, "true", "cleanup.policy", "compact"}
	x.mentions(x.create("_schemas", 2, owned...), "POLICY_VIOLATION")
	x.mentions(x.create("_schemas", 1, append(owned, meta.QueueConfig, `{"durable":true}`)...), "INVALID_CONFIG")
	testkit.Must(t, x.create("wide", 2, "cleanup.policy", "compact"))
	x.mentions(x.set("wide", config.SchemaRegistry, "true"), "POLICY_VIOLATION")
	testkit.Must(t, x.create("_schemas", 1, owned...))
	if p, ok := x.Services().Node.Partition(x.topic("_schemas").ID, 0); !ok || !p.Config().Fsync {
		t.Error("the topic has inherited flush.policy=replicated")
	}

	for _, change := range [][2]string{
		{"cleanup.policy", "compact,delete"},
		{"cleanup.policy", ""},
		{"flush.policy", "replicated"},
		{config.RemoteStorageEnable, "true"},
	} {
		x.mentions(x.set("_schemas", change[0], change[1]), "INVALID_CONFIG")
	}
	replaced, err := x.admin.AlterTopicConfigsState(ctx, nil, "_schemas") // does not release the topic
	testkit.Must(t, err)
	testkit.Must(t, replaced[0].Err)
	grown, err := x.admin.CreatePartitions(ctx, 1, "_schemas")
	x.mentions(cmp.Or(err, grown.Error()), "POLICY_VIOLATION")
	truncated, err := x.admin.DeleteRecords(ctx, kadm.OffsetsList{{Topic: "_schemas", At: -1}}.Offsets())
	x.mentions(cmp.Or(err, truncated.Error()), "POLICY_VIOLATION")
	deleted, _ := x.admin.DeleteTopic(ctx, "_schemas")
	x.mentions(deleted, "POLICY_VIOLATION", ownedByRegistry)
	_, err = x.channel().QueueDelete("_schemas", false, false, false)
	x.mentions(err, "406", ownedByRegistry)
	if _, err = x.channel().QueuePurge("_schemas", false); err == nil {
		t.Error("the topic was purged")
	}
	r := rocketmqtest.Dial(t, x.RocketMQAddress()).Do(wire.DeleteTopicInBroker, nil, wire.Text("topic", "_schemas"))
	x.mentions(r.Remark, ownedByRegistry)

	testkit.Must(t, x.set("_schemas", config.SchemaRegistry, ""))
	x.mentions(x.topic("_schemas").Configs, "cleanup.policy:compact")
	testkit.Must(t, kerr.ErrorForCode(x.produce("_schemas", record.Builder{}, nil).ErrorCode))
	_, err = x.admin.DeleteTopic(ctx, "_schemas")
	testkit.Must(t, err)
}
