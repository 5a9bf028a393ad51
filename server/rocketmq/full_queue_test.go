package rocketmq_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestFullQueueRefusesRocketMQAndKafkaProducers(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c, kafka := b.dial(), b.kafkaClient()
	produce := func(topic, header string) (reason string, err error) {
		batch := kmsg.ProduceRequestTopicPartition{Records: queuetest.KafkaBatch("m", header, "3600000")}
		request := kmsg.NewPtrProduceRequest()
		request.Topics = []kmsg.ProduceRequestTopic{{
			Topic: topic, TopicID: b.Services().Node.Image().Topic(topic).ID,
			Partitions: []kmsg.ProduceRequestTopicPartition{batch},
		}}
		response, err := request.RequestWith(t.Context(), kafka.SeedBrokers()[0])
		testkit.Must(t, err)
		result := response.Topics[0].Partitions[0]
		if result.ErrorMessage != nil {
			reason = *result.ErrorMessage
		}
		return reason, kerr.ErrorForCode(result.ErrorCode)
	}
	awaitStored := func(topic, header string) {
		testkit.UntilOK(t, topic+" accepts a record", func() error {
			_, err := produce(topic, header)
			return err
		})
	}
	expectRefusal := func(topic, header, words string) {
		t.Helper()
		reason, err := produce(topic, header)
		if !errors.Is(err, kerr.NotEnoughReplicas) || !strings.Contains(reason, words) {
			t.Errorf("producing to %s returned %v (%s), want a retriable error with %q", topic, err, reason, words)
		}
	}

	b.createTopic("jobs", 1, queueSettings(`{"durable":true,`+
		`"arguments":{"x-max-length":1,"x-overflow":"reject-publish"}}`)...)
	c.Send("jobs", 0, "first")
	expectCode(t, c.Do(wire.SendMessageV2, []byte("second"), rocketmqtest.SendFields("jobs", 0)...),
		wire.ServiceNotAvailable, "the queue is full")
	expectRefusal("jobs", "color", "the queue is full")
	_, err := b.Services().Queues.PurgeQueue(t.Context(), "/", "jobs", "")
	testkit.Must(t, err)
	awaitStored("jobs", "color")

	b.createTopic("later", 1, queueSettings(`{"durable":true,"arguments":{"x-max-delayed":1}}`)...)
	awaitStored("later", "balsa-delay")
	queuetest.AwaitReady(t, b.Services().Queues, "later", 0)
	expectRefusal("later", "balsa-delay", "x-max-delayed")
	awaitStored("later", "color")
}
