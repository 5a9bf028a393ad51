//go:build verify

package main

import (
	"cmp"
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/integration/verify/report"
	"github.com/balsa-broker/balsa/internal/retry"
)

func balsaTopics(r *Run) error { return r.compareBalsa(compareTopics) }

func apacheKafka(settings ...string) func(*Run) error {
	return func(r *Run) error {
		return r.comparePeer(func() (*peers.Cluster, error) { return peers.StartKafka(r.ctx, r.dir, settings...) }, compareTopics)
	}
}

// topicComparison measures a product through Kafka's protocol.
type topicComparison struct {
	*comparison
	client  *kgo.Client
	admin   *kadm.Client
	created int // a counter for topic names
}

func compareTopics(product *comparison) error {
	client, err := product.brokers.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer client.Close()
	c := &topicComparison{comparison: product, client: client, admin: kadm.NewClient(client)}
	c.admin.SetTimeoutMillis(60_000)
	err = c.throughput("Produce", "Consume", "records", 20*time.Second, []workload{
		{name: "100 B", size: 100, count: 4_000_000, writeTarget: 500_000},
		{name: "1 KiB", size: 1024, count: 800_000, writeTarget: 100_000},
	}, c.produceAndConsume)
	if err != nil {
		return err
	}
	if err := c.latency(); err != nil {
		return err
	}
	if err := c.createTopics(); err != nil {
		return err
	}
	return c.killLeader()
}

// newTopic creates a topic and writes one record to each partition. Kafka answers CreateTopics before the leaders are
// ready, and a measured client must not spend its time waiting for them.
func (c *topicComparison) newTopic(partitions int32) (string, error) {
	c.created++
	topic := fmt.Sprint("compare-", c.created)
	if err := c.brokers.CreateTopic(c.ctx, topic, partitions, 3, nil); err != nil {
		return "", err
	}
	var records []*kgo.Record
	for p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p})
	}
	return topic, c.client.ProduceSync(c.ctx, records...).FirstErr()
}

func (c *topicComparison) deleteTopics(topics ...string) error {
	c.client.PurgeTopicsFromClient(topics...)
	deleted, err := c.admin.DeleteTopics(c.ctx, topics...)
	return cmp.Or(err, deleted.Error())
}

func (c *topicComparison) produceAndConsume(size, count int) (pass, error) {
	topic, err := c.newTopic(16)
	if err != nil {
		return pass{}, err
	}
	p, err := c.runPass(func() (float64, error) {
		result, err := c.bench(c.brokers.Bootstrap(), "produce", "--topic", topic, "--acks", "all", "--record-size", size, "--records", count)
		return result.Rate, err
	}, func() (float64, error) {
		result, err := c.bench(c.brokers.Bootstrap(), "consume", "--topic", topic)
		return result.Rate, err
	})
	if err != nil {
		return p, err
	}
	return p, c.deleteTopics(topic)
}

func (c *topicComparison) latency() error {
	topic, err := c.newTopic(16)
	if err != nil {
		return err
	}
	run := func(rate, seconds int) (benchReport, error) {
		return c.bench(c.brokers.Bootstrap(), "latency", "--topic", topic, "--acks", "all", "--record-size", 1024,
			"--rate", rate, "--duration", time.Duration(seconds)*time.Second)
	}
	// Warm up with many small requests. The throughput runs send too few requests for the JVM to compile its
	// per-request code.
	if _, err := run(c.rounds(4*latencyRate, latencyRate), c.rounds(8, 1)); err != nil {
		return err
	}
	syscall.Sync()
	result, err := run(latencyRate, c.rounds(8, 1))
	if err != nil {
		return err
	}
	c.info("Acknowledgement latency, median", "ms", result.Ack.P50, nil)
	c.info("Acknowledgement latency, 99th percentile", "ms", result.Ack.P99, nil)
	return c.deleteTopics(topic)
}

// createTopics creates many topics of one partition, 100 per request, and then writes a record to each.
func (c *topicComparison) createTopics() error {
	var topics []string
	var records []*kgo.Record
	for i := range c.rounds(1000, 20) {
		topics = append(topics, fmt.Sprint("small-", i))
		records = append(records, &kgo.Record{Topic: topics[i]})
	}
	start := time.Now()
	if err := createInRequests(c.ctx, c.admin, topics); err != nil {
		return err
	}
	f := report.Figure{Name: "Create " + report.Quantity(float64(len(topics)), "topics"), Unit: "s", Value: time.Since(start).Seconds()}
	if c.isBalsa {
		f.AtMost = new(5.0)
	}
	c.record(f, nil)
	if err := c.client.ProduceSync(c.ctx, records...).FirstErr(); err != nil {
		return err
	}
	c.info("Create them and write a record to each", "s", time.Since(start).Seconds(), nil)
	if err := c.deleteTopics(topics...); err != nil {
		return err
	}
	return retry.Sleep(c.ctx, 3*time.Second) // The brokers remove the replicas in the background.
}

func (c *topicComparison) killLeader() error {
	topic, err := c.newTopic(1)
	if err != nil {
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
