package clients

import (
	"errors"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// echoLibraries start the producer and the consumer of an Echo.
var echoLibraries = map[string]func(t *testing.T, brokers []string, e *harness.Echo){
	"franz": franzEcho, "sarama": saramaEcho,
}

// Applications see no error when their partitions sleep, wake, and change their leader without a new epoch.
func TestClientsOfSleepingPartitions(t *testing.T) {
	if *onKfake {
		t.Skip("kfake has no sleeping partitions")
	}
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{"balsa.replica.sleep.ms=100"}})
	ctx := deadline(t, 3*time.Minute)
	var echoes []*harness.Echo
	for name, start := range echoLibraries {
		testkit.Must(t, c.CreateTopic(ctx, name, harness.EchoPartitions, 3, nil))
		e := &harness.Echo{Topic: name}
		start(t, c.Bootstrap(), e)
		echoes = append(echoes, e)
	}
	testkit.Must(t, c.RunEchoes(ctx, echoes...))
}

func franzEcho(t *testing.T, brokers []string, e *harness.Echo) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumeTopics(e.Topic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.AlwaysRetryEOF())
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	ctx := deadline(t, 3*time.Minute)
	e.Send = func(partition int32, value string) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: e.Topic, Partition: partition, Value: []byte(value)}).FirstErr()
	}
	go func() {
		for ctx.Err() == nil {
			fetches := cl.PollFetches(ctx)
			fetches.EachError(func(_ string, _ int32, err error) { e.Fail(err) })
			fetches.EachRecord(func(r *kgo.Record) { e.Received(string(r.Value)) })
		}
	}()
}

func saramaEcho(t *testing.T, brokers []string, e *harness.Echo) {
	cfg := saramaConfig()
	cfg.Producer.Partitioner = sarama.NewManualPartitioner
	cfg.Producer.Retry.Max, cfg.Consumer.Retry.Backoff = 100, 250*time.Millisecond
	producer, err := sarama.NewSyncProducer(brokers, cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { producer.Close() })
	e.Send = func(partition int32, value string) error {
		m := &sarama.ProducerMessage{Topic: e.Topic, Partition: partition, Value: sarama.StringEncoder(value)}
		_, _, err := producer.SendMessage(m)
		return err
	}
	consumer, err := sarama.NewConsumer(brokers, cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { consumer.Close() })
	for p := range int32(harness.EchoPartitions) {
		c, err := consumer.ConsumePartition(e.Topic, p, sarama.OffsetNewest)
		testkit.Must(t, err)
		t.Cleanup(c.AsyncClose)
		go func() {
			for m := range c.Messages() {
				e.Received(string(m.Value))
			}
		}()
		go func() {
			for err := range c.Errors() {
				// Sarama also reports each broken connection, with any broker.
				if _, fromBroker := errors.AsType[sarama.KError](err); fromBroker {
					e.Fail(err)
				}
			}
		}()
	}
}
