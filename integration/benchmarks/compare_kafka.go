//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
)

// Names of figures that have targets.
const (
	singleLatency = "One record at a time, median latency"
	topicCreation = "Create 1,000 topics"
)

var batchNames = passNames{"Produce large batches", "Consume large batches", "records"}

func compareBatches(r *Run) error {
	defer r.headline(batchNames.write + ", 1 KiB")
	return r.alternate(append(r.balsaAndKafka(), r.kafkaWithFlush()), withTopics(largeBatches))
}

func compareSingle(r *Run) error {
	defer r.headline(singleLatency)
	return r.alternate(append(r.balsaAndKafka(), r.kafkaWithFlush()), withTopics(oneAtATime, lightLatency))
}

func compareTopics(r *Run) error {
	defer r.headline(writePause)
	return errors.Join(r.alternate(r.balsaAndKafka(), withTopics(createTopics)),
		r.alternate(r.balsaAndKafka(), withTopics(killLeader)))
}

// headline selects a row of the section for the README.
func (r *Run) headline(name string) {
	for i, f := range r.result.Figures {
		r.result.Figures[i].Headline = f.Name == name && (f.Product == report.Balsa || f.Product == kafkaName)
	}
}

// topicComparison measures a product through Kafka's protocol.
type topicComparison struct {
	*comparison
	client *kgo.Client
	admin  *kadm.Client
}

// withTopics returns a trial that runs the steps in order.
func withTopics(steps ...func(*topicComparison) error) trial {
	return func(turn *comparison) error {
		client, err := turn.brokers.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
			kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MetadataMinAge(250*time.Millisecond)) // More refreshes would slow down the creation of topics.
		if err != nil {
			return err
		}
		// ProduceSync ignores its context while a request is in flight, but returns when the client is closed.
		disconnect := sync.OnceFunc(client.Close)
		defer disconnect()
		defer context.AfterFunc(turn.ctx, disconnect)()
		c := &topicComparison{comparison: turn, client: client, admin: kadm.NewClient(client)}
		c.admin.SetTimeoutMillis(120_000)
		for _, step := range steps {
			if err := step(c); err != nil {
				return err
			}
		}
		return nil
	}
}

const topicPrefix = "compare-"

var topicCount atomic.Int64

func newTopicName() string { return fmt.Sprint(topicPrefix, topicCount.Add(1)) }

// createTopic repeats a request that timed out, and accepts that an earlier attempt has created the topic.
func (c *topicComparison) createTopic(topic string, partitions int32) error {
	return harness.Until(c.ctx, time.Second, "create "+topic, func() error {
		err := c.brokers.CreateTopic(c.ctx, topic, partitions, 3, c.topicConfig)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
}

// newTopic creates a topic and writes one record to each partition. Kafka answers CreateTopics before the leaders are
// ready, and a measured client must not spend its time waiting for them.
func (c *topicComparison) newTopic(partitions int32) (string, error) {
	topic := newTopicName()
	if err := c.createTopic(topic, partitions); err != nil {
		return "", err
	}
	var records []*kgo.Record
	for p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p})
	}
	return topic, c.client.ProduceSync(c.ctx, records...).FirstErr()
}

// deleteTopics must be given all topics of the cluster. It waits until the brokers have removed the replicas.
func (c *topicComparison) deleteTopics(topics ...string) error {
	c.client.PurgeTopicsFromClient(topics...)
	deleted, err := c.admin.DeleteTopics(c.ctx, topics...)
	if err := cmp.Or(err, deleted.Error()); err != nil {
		return err
	}
	c.settle(time.Minute)
	return nil
}

func largeBatches(c *topicComparison) error {
	return c.throughput(c.produceAndConsume, workload{name: "100 B", size: 100, count: 3_000_000},
		workload{name: "1 KiB", size: 1024, count: 500_000, withCosts: true})
}

func (c *topicComparison) produceAndConsume(w workload) error {
	topic, err := c.newTopic(16)
	if err != nil {
		return err
	}
	err = c.runPass(batchNames, w, func() (float64, error) {
		result, err := c.bench(c.brokers.Bootstrap(), "produce", "--topic", topic, "--acks", "all",
			"--record-size", w.size, "--records", w.count)
		return result.Rate, err
	}, func() (float64, error) {
		result, err := c.bench(c.brokers.Bootstrap(), "consume", "--topic", topic)
		return result.Rate, err
	})
	if err != nil {
		return err
	}
	return c.deleteTopics(topic)
}

// oneAtATime sends each record when the previous one is acknowledged. It also warms the brokers up for lightLatency.
func oneAtATime(c *topicComparison) error {
	topic, err := c.newTopic(1)
	if err != nil {
		return err
	}
	value := make([]byte, 1024)
	_, _ = rand.Read(value)
	send := func(d time.Duration) (latencies []float64, err error) {
		for end := time.Now().Add(d); err == nil && time.Now().Before(end); {
			start := time.Now()
			err = c.client.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr()
			latencies = append(latencies, time.Since(start).Seconds()*1e3)
		}
		return latencies, err
	}
	if _, err := send(c.length(1)); err != nil {
		return err
	}
	return c.whenWarm(func() error {
		defer c.observe()()
		latencies, err := send(c.length(3))
		if err == nil {
			c.add(singleLatency, "ms", median(latencies))
		}
		return err
	})
}

func lightLatency(c *topicComparison) error {
	topic, err := c.newTopic(16)
	if err != nil {
		return err
	}
	return c.whenWarm(func() error {
		syscall.Sync()
		defer c.observe()()
		result, err := c.bench(c.brokers.Bootstrap(), "latency", "--topic", topic, "--acks", "all",
			"--record-size", 1024, "--rate", latencyRate, "--duration", c.length(5))
		if err == nil {
			c.add(fmt.Sprint(latencyRate, " single records/s, ", medianLatency), "ms", result.Ack.P50)
			c.add(fmt.Sprint(latencyRate, " single records/s, ", tailLatency), "ms", result.Ack.P99)
		}
		return err
	})
}

// createTopics creates many topics of one partition, 100 per request, and then writes a record to each.
func createTopics(c *topicComparison) error {
	first, err := c.newTopic(3) // This waits for all brokers of a new cluster.
	if err != nil {
		return err
	}
	topics := []string{first}
	return c.whenWarm(func() error {
		if err := c.deleteTopics(topics...); err != nil {
			return err
		}
		topics = nil
		var records []*kgo.Record
		for i := range c.rounds(1000, 20) {
			topics = append(topics, newTopicName())
			records = append(records, &kgo.Record{Topic: topics[i]})
		}
		defer c.observe()()
		start := time.Now()
		if err := createInRequests(c.ctx, c.admin, topics); err != nil {
			return err
		}
		c.add(topicCreation, "s", time.Since(start).Seconds())
		if err := c.client.ProduceSync(c.ctx, records...).FirstErr(); err != nil {
			return err
		}
		c.add(topicCreation+" and write a record to each", "s", time.Since(start).Seconds())
		return nil
	})
}

func killLeader(c *topicComparison) error {
	topic, err := c.newTopic(1)
	if err != nil {
		return err
	}
	if err := c.brokers.WaitInSync(c.ctx, topic, 0); err != nil {
		return err
	}
	leader, err := c.brokers.Leader(c.ctx, topic, 0)
	if err != nil {
		return err
	}
	producer, err := c.brokers.Client(kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := producer.ProduceSync(c.ctx, &kgo.Record{}).FirstErr(); err != nil {
		return err
	}
	return c.failover(int(leader)-1, func(seconds int) ([]float64, error) {
		latencies, _, err := produceAtRate(c.ctx, producer, failoverRate, seconds, 1)
		return latencies, err
	})
}
