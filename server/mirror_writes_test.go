package server

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

const promoteAdvice = "balsa mirror promote old"

// mirroredTopic is the empty topic "orders" of a mirror that has no source address, so nothing is copied.
type mirroredTopic struct {
	t       *testing.T
	s       *Server
	address string
	id      meta.TopicID
	cl      *kgo.Client
}

func newMirroredTopic(t *testing.T) *mirroredTopic {
	ctx, address, s := readyBroker(t, map[string]string{
		"balsa.amqp.listen": "", "balsa.http.listen": "127.0.0.1:0", "balsa.mirror.dir": "",
		"balsa.rocketmq.listen": "127.0.0.1:0", "balsa.rocketmq.gateway.port": "0",
	})
	testkit.UntilOK(t, "the mirror is created", func() error {
		return s.node.Load().Metadata.Change(ctx, meta.CreateMirror{Name: "old", SourceClusterID: "source", At: 1})[0]
	})
	spec := admin.TopicSpec{
		Name: "orders", Partitions: 1, ReplicationFactor: 1, Origin: &meta.MirrorOrigin{Mirror: "old"},
	}
	made, errs := s.node.Load().Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])
	return &mirroredTopic{t: t, s: s, address: address, id: made[0].ID, cl: client(t, address)}
}

func (x *mirroredTopic) setPhase(phase meta.MirrorPhase) {
	testkit.UntilOK(x.t, "the link is changed", func() error {
		img := x.s.node.Load().Image()
		m, link := img.Mirror("old"), *img.TopicByID(x.id).Mirror
		link.Phase = phase
		return x.s.node.Load().Metadata.Change(x.t.Context(), meta.UpdateMirror{
			Name: m.Name, Revision: m.Revision, State: m.MirrorState,
			Links: []meta.MirrorLink{{Topic: x.id, Link: link}},
		})[0]
	})
}

// produce sends one Kafka batch, without retries.
func (x *mirroredTopic) produce() kmsg.ProduceResponseTopicPartition {
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte("v"))
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(testkit.Timeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: "orders", TopicID: x.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}},
	}}
	resp, err := req.RequestWith(x.t.Context(), x.cl.SeedBrokers()[0])
	testkit.Must(x.t, err)
	return resp.Topics[0].Partitions[0]
}

func (x *mirroredTopic) awaitProduceError(want *kerr.Error) (p kmsg.ProduceResponseTopicPartition) {
	testkit.Until(x.t, "a producer gets "+want.Message, func() bool {
		p = x.produce()
		if p.ErrorCode == 0 {
			x.t.Fatal("a batch was stored in a mirrored topic")
		}
		return p.ErrorCode == want.Code
	})
	return p
}

func TestMirroredTopicRejectsWritesOnEveryProtocol(t *testing.T) {
	t.Parallel()
	x, ctx := newMirroredTopic(t), t.Context()
	if p := x.awaitProduceError(kerr.PolicyViolation); !strings.Contains(*p.ErrorMessage, promoteAdvice) {
		t.Errorf("Kafka: %s", *p.ErrorMessage)
	}

	txn := client(t, x.address, kgo.TransactionalID("t"))
	testkit.Must(t, txn.BeginTransaction())
	if err := txn.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("a transaction: %v", err)
	}
	testkit.Must(t, txn.EndTransaction(ctx, kgo.TryAbort))

	conn, err := rabbit.Dial("amqp://guest:guest@" + x.address + "/")
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	testkit.Must(t, ch.Confirm(false))
	publish := func() *rabbit.DeferredConfirmation {
		confirm, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", "orders", true, false, rabbit.Publishing{})
		testkit.Must(t, err)
		return confirm
	}
	if publish().Wait() {
		t.Error("AMQP: the message was confirmed")
	}

	modern, err := amqp10test.Dial(x.address, amqp10test.Options{})
	testkit.Must(t, err)
	defer modern.Close()
	err = modern.Publish("orders", amqp10test.Data(nil))
	if !errors.Is(err, amqp10test.ErrRejected) || !strings.Contains(err.Error(), promoteAdvice) {
		t.Errorf("AMQP 1.0: %v", err)
	}

	rocket := rocketmqtest.Dial(t, x.s.RocketMQAddress())
	for _, properties := range [][]string{nil, {"DELAY", "1"}} {
		r := rocket.Do(wire.SendMessageV2, []byte("v"), rocketmqtest.SendFields("orders", 0, properties...)...)
		if r.Code != wire.NoPermission || !strings.Contains(r.Remark, promoteAdvice) {
			t.Errorf("RocketMQ, with the properties %v: %v %s", properties, r.Code, r.Remark)
		}
	}

	resp, err := http.Post("http://guest:guest@"+x.s.HTTPAddress()+"/api/exchanges/%2F/amq.default/publish",
		"application/json", strings.NewReader(`{"routing_key": "orders", "payload": "v", "properties": {}}`))
	testkit.Must(t, err)
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode/100 != 4 || !strings.Contains(string(body), promoteAdvice) {
		t.Errorf("HTTP: %s %s", resp.Status, body)
	}

	// During a promotion Kafka's producers retry, and the broker retries for the other protocols.
	x.setPhase(meta.MirrorPromoting)
	x.awaitProduceError(kerr.NotEnoughReplicas)
	waiting := publish()
	x.setPhase(meta.MirrorOpening)
	if !waiting.Wait() {
		t.Error("AMQP: a message that was published during the promotion was rejected")
	}
	if p := x.produce(); p.ErrorCode != 0 || p.BaseOffset != 1 {
		t.Errorf("after the promotion: %+v", p)
	}
}

func TestRuleM10FetchBeyondTheEndOfAMirrorWaits(t *testing.T) {
	t.Parallel()
	x := newMirroredTopic(t)
	x.awaitProduceError(kerr.PolicyViolation) // the partition has its leader
	const wait = 100 * time.Millisecond
	fetch := func() int16 {
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = 50, 1<<20
		req := kmsg.NewPtrFetchRequest()
		req.MinBytes, req.MaxWaitMillis = 1, int32(wait.Milliseconds())
		req.Topics = []kmsg.FetchRequestTopic{{
			Topic: "orders", TopicID: x.id, Partitions: []kmsg.FetchRequestTopicPartition{p},
		}}
		resp, err := req.RequestWith(t.Context(), x.cl.SeedBrokers()[0])
		testkit.Must(t, err)
		return resp.Topics[0].Partitions[0].ErrorCode
	}
	began := time.Now()
	if code := fetch(); code != 0 || time.Since(began) < wait { // a lower bound, which no load can break
		t.Errorf("error %d after %v", code, time.Since(began))
	}
	x.setPhase(meta.MirrorOpening)
	testkit.Until(t, "the offset is out of range", func() bool { return fetch() == kerr.OffsetOutOfRange.Code })
}
