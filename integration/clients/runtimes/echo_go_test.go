package runtimes

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func franzEcho(t *testing.T, brokers []string, e *echo) {
	connect := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(brokers...), kgo.AlwaysRetryEOF(),
			kgo.MetadataMinAge(250*time.Millisecond), kgo.MetadataMaxAge(metadataAge))...)
		testkit.Must(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	producer := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	e.send = func(ctx context.Context, partition int32, value string) error {
		defer context.AfterFunc(ctx, producer.Close)() // a record that was sent ignores its context
		produce := func() error {
			r := &kgo.Record{Topic: e.topic, Partition: partition, Value: []byte(value)}
			return producer.ProduceSync(ctx, r).FirstErr()
		}
		err := produce()
		if e.recreated && errors.Is(err, kerr.UnknownTopicID) {
			// With any broker, franz-go adopts a topic's new ID only after the application has purged the topic.
			e.recreated = false
			producer.PurgeTopicsFromClient(e.topic)
			return produce()
		}
		return err
	}
	consumer := connect(kgo.ConsumeTopics(e.topic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
		kgo.FetchMaxWait(500*time.Millisecond))
	e.stopConsumer = func(context.Context) error {
		consumer.Close()
		return nil
	}
	go func() {
		for {
			fetches := consumer.PollFetches(t.Context())
			if fetches.IsClientClosed() || t.Context().Err() != nil {
				return
			}
			fetches.EachError(func(_ string, _ int32, err error) { e.fail(err) })
			fetches.EachRecord(func(r *kgo.Record) { e.receive(string(r.Value)) })
		}
	}()
}

func saramaEcho(t *testing.T, brokers []string, e *echo) {
	cfg := sarama.NewConfig()
	cfg.Version, cfg.Metadata.RefreshFrequency = sarama.MaxVersion, metadataAge
	cfg.Metadata.Retry.Max, cfg.Metadata.Retry.Backoff = 200, 50*time.Millisecond
	cfg.Producer.RequiredAcks, cfg.Producer.Partitioner = sarama.WaitForAll, sarama.NewManualPartitioner
	cfg.Producer.Return.Successes, cfg.Consumer.Return.Errors = true, true
	cfg.Producer.Retry.Max, cfg.Consumer.Retry.Backoff = 100, 250*time.Millisecond
	producer, err := sarama.NewSyncProducer(brokers, cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { producer.Close() })
	e.repeats = true
	e.send = func(_ context.Context, partition int32, value string) error {
		m := &sarama.ProducerMessage{Topic: e.topic, Partition: partition, Value: sarama.StringEncoder(value)}
		_, _, err := producer.SendMessage(m)
		return err
	}
	consumer, err := sarama.NewConsumer(brokers, cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { consumer.Close() })
	var readers []sarama.PartitionConsumer
	e.stopConsumer = func(context.Context) error {
		for _, c := range readers {
			c.AsyncClose()
		}
		return nil
	}
	for p := range int32(echoPartitions) {
		c, err := consumer.ConsumePartition(e.topic, p, sarama.OffsetNewest)
		testkit.Must(t, err)
		t.Cleanup(c.AsyncClose)
		readers = append(readers, c)
		go func() {
			for m := range c.Messages() {
				e.receive(string(m.Value))
			}
		}()
		go func() {
			for err := range c.Errors() {
				// Sarama also reports each broken connection, with any broker.
				if _, fromBroker := errors.AsType[sarama.KError](err); fromBroker {
					e.fail(err)
				}
			}
		}()
	}
}
