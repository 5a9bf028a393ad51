package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"
	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/server/servertest"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

func closeAdmission(b *servertest.Broker) {
	budget := b.Services().Node.Memory()
	for cycle := range uint64(3) {
		budget.Observe(memory.Measurement{Cycle: cycle, Live: budget.Heap()})
	}
}

func wantExhausted(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), memory.ErrExhausted.Error()) {
		t.Errorf("%s returned %v, want a refusal for lack of memory", what, err)
	}
}

func TestClosedAdmissionRefusesNewAMQPStateAndKeepsTheOld(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, nil)
	conn, err := rabbit.Dial("amqp://" + b.KafkaAddress())
	testkit.Must(t, err)
	defer conn.Close()
	var channels [3]*rabbit.Channel
	for i := range channels {
		channels[i], err = conn.Channel()
		testkit.Must(t, err)
	}
	_, err = channels[0].QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(t, err)
	deliveries, err := channels[0].Consume("jobs", "", false, false, false, false, nil)
	testkit.Must(t, err)

	closeAdmission(b)
	_, err = conn.Channel()
	wantExhausted(t, "channel.open", err)
	_, err = channels[1].Consume("jobs", "", false, false, false, false, nil)
	wantExhausted(t, "basic.consume", err)
	_, err = channels[2].QueueDeclare("", false, true, true, false, nil)
	wantExhausted(t, "declaring a temporary queue", err)
	if _, err := rabbit.Dial("amqp://" + b.KafkaAddress()); err == nil {
		t.Error("a new connection was accepted, want a refusal")
	}

	testkit.Must(t, channels[0].Publish("", "jobs", false, false, rabbit.Publishing{}))
	testkit.Must(t, (<-deliveries).Ack(false))
	queuetest.AwaitDrained(t, b.Services().Queues, "jobs")
}

func TestClosedAdmissionRefusesNewAMQP10State(t *testing.T) {
	t.Parallel()
	b, ctx := servertest.Start(t, nil), t.Context()
	queuetest.DeclareQueues(t, b.Services().Queues, "jobs")
	conn, err := goamqp.Dial(ctx, "amqp://"+b.KafkaAddress(), nil)
	testkit.Must(t, err)
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	testkit.Must(t, err)
	sender, err := session.NewSender(ctx, "/queues/jobs", nil)
	testkit.Must(t, err)

	// AMQP answers an open or begin frame before it refuses, so the client learns the reason at its next step.
	use := func(c *goamqp.Conn) error {
		s, err := c.NewSession(ctx, nil)
		if err == nil {
			_, err = s.NewSender(ctx, "/queues/jobs", nil)
		}
		return err
	}
	closeAdmission(b)
	_, err = session.NewSender(ctx, "/queues/jobs", nil)
	wantExhausted(t, "a new link", err)
	wantExhausted(t, "a new session", use(conn))
	second, err := goamqp.Dial(ctx, "amqp://"+b.KafkaAddress(), nil)
	if err == nil {
		defer second.Close()
		<-second.Done()
		err = second.Err()
	}
	wantExhausted(t, "a new connection", err)

	testkit.Must(t, sender.Send(ctx, goamqp.NewMessage([]byte("x")), nil))
}

func TestClosedAdmissionAcceptsOnlyKafkaConnectionsOfCommands(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, nil)
	closeAdmission(b)
	for id, admitted := range map[string]bool{"balsa": true, "shop": false, "balsa-mirror-east": false} {
		client, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddress()), kgo.ClientID(id), kgo.RequestRetries(0))
		testkit.Must(t, err)
		if err := client.Ping(t.Context()); (err == nil) != admitted {
			t.Errorf("the client %q got %v, want admitted=%v", id, err, admitted)
		}
		client.Close()
	}
}

func TestFullLedgersRefuseADelayedKafkaRecordWithTheReason(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, nil)
	queues := b.Services().Queues
	queuetest.DeclareDurable(t, queues, "jobs", map[string]any{"x-max-priority": int32(1)})
	client, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddress()), kgo.DefaultProduceTopic("jobs"))
	testkit.Must(t, err)
	defer client.Close()

	due := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
	headers := []kgo.RecordHeader{{Key: message.HeaderDeliverAt, Value: []byte(due)}}
	var records []*kgo.Record
	for range 2000 {
		records = append(records, &kgo.Record{Headers: headers})
	}
	testkit.Must(t, client.ProduceSync(t.Context(), records...).FirstErr())
	testkit.Until(t, "the ledger is counted", func() bool { return queues.Memory.Stored() > 0 })
	queues.Memory.AddStored(queues.Memory.StoredLimit())

	batch := queuetest.KafkaBatch("x", message.HeaderDeliverAt, due)
	response, err := (&kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{
		Topic: "jobs", TopicID: queuetest.KeyOf(queues, "jobs").Topic,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
	}}}).RequestWith(t.Context(), client)
	testkit.Must(t, err)
	got, want := response.Topics[0].Partitions[0], rpc.ErrLedgersFull.Text
	if got.ErrorCode != protocol.NotEnoughReplicas || got.ErrorMessage == nil || *got.ErrorMessage != want {
		t.Errorf("a delayed record got %+v, want a retriable error with the text %q", got, want)
	}
}
