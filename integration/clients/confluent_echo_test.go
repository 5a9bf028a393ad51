//go:build cgo

package clients

import (
	"strings"
	"testing"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func init() { echoLibraries["confluent"] = confluentEcho }

func confluentEcho(t *testing.T, brokers []string, e *harness.Echo) {
	servers := strings.Join(brokers, ",")
	producer, err := kafka.NewProducer(&kafka.ConfigMap{
		"bootstrap.servers": servers, "enable.idempotence": true, "reconnect.backoff.max.ms": 500,
		"message.timeout.ms": int(patience.Milliseconds()),
	})
	testkit.Must(t, err)
	t.Cleanup(producer.Close)
	e.Send = func(partition int32, value string) error {
		done, to := make(chan kafka.Event, 1), kafka.TopicPartition{Topic: &e.Topic, Partition: partition}
		if err := producer.Produce(&kafka.Message{TopicPartition: to, Value: []byte(value)}, done); err != nil {
			return err
		}
		return (<-done).(*kafka.Message).TopicPartition.Error
	}
	consumer, err := kafka.NewConsumer(&kafka.ConfigMap{
		"bootstrap.servers": servers, "group.id": "echo", "enable.auto.commit": false, "auto.offset.reset": "error",
		"reconnect.backoff.max.ms": 500,
	})
	testkit.Must(t, err)
	var all []kafka.TopicPartition
	for p := range int32(harness.EchoPartitions) {
		all = append(all, kafka.TopicPartition{Topic: &e.Topic, Partition: p, Offset: kafka.OffsetBeginning})
	}
	testkit.Must(t, consumer.Assign(all))
	ended := make(chan struct{})
	t.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		defer consumer.Close()
		for t.Context().Err() == nil {
			switch event := consumer.Poll(50).(type) {
			case *kafka.Message:
				e.Fail(event.TopicPartition.Error)
				e.Received(string(event.Value))
			case kafka.Error:
				// librdkafka also reports each broken connection, with any broker.
				if event.Code() != kafka.ErrTransport && event.Code() != kafka.ErrAllBrokersDown {
					e.Fail(event)
				}
			}
		}
	}()
}
