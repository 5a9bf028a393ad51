//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
)

const singleLatency = "One record at a time, median latency"

func compareSingle(r *Run) error {
	defer r.headline(singleLatency)
	return r.alternate(append(r.balsaAndKafka(), r.kafkaWithFlush()), withTopics(oneAtATime))
}

func comparePause(r *Run) error {
	defer r.headline(writePause)
	return r.alternate(r.balsaAndKafka(), withTopics(killLeader))
}

// headline selects rows of the section for the README.
func (r *Run) headline(names ...string) {
	for i, f := range r.result.Figures {
		shown := f.Product == report.Balsa || f.Product == kafkaName
		r.result.Figures[i].Headline = shown && slices.Contains(names, f.Name)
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

// newPartition creates a topic with one partition, and writes one record to it. Under the cloud profile, its leader is
// emulatedLeader.
func (c *topicComparison) newPartition() (string, error) {
	if !c.emulated() {
		return c.newTopic(1)
	}

	// The first replica becomes the leader.
	topic := newTopicName()
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	t.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{emulatedLeader, 3, 1}}}
	for name, value := range c.topicConfig {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
	}

	// As in createTopic, an attempt that has timed out may have created the topic.
	err := harness.Until(c.ctx, time.Second, "create "+topic, func() error {
		if err := requestTopic(c.ctx, c.client, t); !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	if err := c.client.ProduceSync(c.ctx, &kgo.Record{Topic: topic}).FirstErr(); err != nil {
		return "", err
	}

	leader, err := c.brokers.Leader(c.ctx, topic, 0)
	if err == nil && leader != emulatedLeader {
		err = fmt.Errorf("broker %d leads %s instead of broker %d", leader, topic, emulatedLeader)
	}
	return topic, err
}

// requestTopic sends one request to create a topic.
func requestTopic(ctx context.Context, client *kgo.Client, t kmsg.CreateTopicsRequestTopic) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// deleteTopics must be given all topics of the cluster. It waits until the brokers have removed the replicas.
func (c *topicComparison) deleteTopics(topics ...string) error {
	c.client.PurgeTopicsFromClient(topics...)
	deleted, err := c.admin.DeleteTopics(c.ctx, topics...)
	if err := cmp.Or(err, deleted.Error()); err != nil {
		return err
	}
	return c.awaitDeletion()
}

// oneAtATime sends each record when the previous one is acknowledged.
func oneAtATime(c *topicComparison) error {
	topic, err := c.newPartition()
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
		latencies, err := send(c.length(latencySeconds))
		if err == nil {
			c.add(singleLatency, "ms", median(latencies))
		}
		return err
	})
}

func killLeader(c *topicComparison) error {
	topic, err := c.newPartition()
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
