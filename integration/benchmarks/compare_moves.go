//go:build benchmarks

package main

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// moveShape is a topic with three replicas, of which one moves back and forth between the brokers 1 and 4.
type moveShape struct {
	title         string
	partitions    int
	records, size int  // per partition
	idle          bool // Balsa's partitions sleep when the move begins
	withSync      bool // the time until the copies are on disk is reported too
}

// compareMoves measures reassignments in clusters of four brokers.
func compareMoves(r *Run) error {
	r.kafka.spares = 1
	defer func() {
		r.kafka.close()
		r.kafka.spares = 0
	}()
	products := []product{r.balsaProduct(report.Balsa, harness.Options{Nodes: 4}), r.kafkaProduct(kafkaName, nil)}
	return r.alternate(products, r.moveTrials()...)
}

func (r *Run) moveTrials() []trial {
	many, bytes := r.sized(1000), r.rounds(1<<30, 1<<26)
	small := moveShape{
		title: "Move " + report.Quantity(float64(many), "partitions of 1 kB"), partitions: many, records: 10, size: 100,
	}
	idle := small
	idle.title, idle.idle = small.title+" that are idle", true
	large := moveShape{
		title: fmt.Sprint("Move ", bytes>>20, " MiB in 12 partitions"), partitions: 12,
		records: bytes / 12 >> 14, size: 1 << 14, withSync: true,
	}
	return []trial{withTopics(small.measure), withTopics(idle.measure), withTopics(large.measure)}
}

func (s moveShape) measure(c *topicComparison) error {
	topic, from, to := newTopicName(), int32(1), int32(4)
	if err := c.createMoved(c.client, topic, s); err != nil {
		return err
	}
	if s.idle && c.isBalsa { // A shorter sleep time only shortens the wait. Kafka has no such state.
		if err := cmp.Or(c.brokers.SetSleepTime(c.ctx, 5*time.Second), awaitSleep(c.ctx, c.brokers)); err != nil {
			return err
		}
	}
	return c.whenWarm(func() error {
		c.settle(c.length(4)) // The brokers delete the replicas of the previous move.
		defer c.observe()()
		took, err := c.timeMove(c.client, topic, s.partitions, to)
		if err != nil {
			return err
		}
		from, to = to, from
		c.add(s.title, "s", took.Seconds())
		if s.withSync {
			ended := time.Now()
			syscall.Sync()
			c.add(s.title+", until the copies are on disk", "s", (took + time.Since(ended)).Seconds())
		}
		return nil
	})
}

// movedReplicas returns a partition's replicas while its moving replica is on the given broker. That replica leads a
// third of the partitions, including the first.
func movedReplicas(partition int, moving int32) []int32 {
	return slices.Insert([]int32{2, 3}, partition%3, moving)
}

// createMoved creates a topic on the brokers 1 to 3, and writes its records.
func (r *Run) createMoved(cl *kgo.Client, topic string, s moveShape) error {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for p := range s.partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: movedReplicas(p, 1)})
	}
	if err := requestTopic(r.ctx, cl, t); err != nil {
		return fmt.Errorf("create %s: %w", topic, err)
	}
	value := make([]byte, s.size)
	records := make([]*kgo.Record, s.partitions*s.records)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: int32(i % s.partitions), Value: value}
	}
	defer syscall.Sync()
	return cl.ProduceSync(r.timeout(10*time.Minute), records...).FirstErr()
}

// timeMove returns the time from the request until the metadata shows only the new replicas, all in sync.
func (r *Run) timeMove(cl *kgo.Client, topic string, partitions int, to int32) (time.Duration, error) {
	ctx := r.timeout(2 * time.Minute)
	var plan kadm.AlterPartitionAssignmentsReq
	for p := range partitions {
		plan.Assign(topic, int32(p), movedReplicas(p, to))
	}
	unfinished := func(p kmsg.MetadataResponseTopicPartition) bool {
		want := movedReplicas(int(p.Partition), to)
		return !slices.Equal(p.Replicas, want) || !slices.Contains(want, p.Leader) ||
			!slices.Equal(slices.Sorted(slices.Values(p.ISR)), slices.Sorted(slices.Values(want)))
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	start := time.Now()
	started, err := kadm.NewClient(cl).AlterPartitionAssignments(ctx, plan)
	if err := cmp.Or(err, started.Error()); err != nil {
		return 0, err
	}
	for {
		resp, err := req.RequestWith(ctx, cl.Broker(2))
		if err != nil {
			return 0, err
		}
		if all := resp.Topics[0].Partitions; len(all) == partitions && !slices.ContainsFunc(all, unfinished) {
			return time.Since(start), nil
		}
		// The result is late by at most 3 % and the shortest pause.
		if err := retry.Sleep(ctx, time.Millisecond*time.Duration(1+partitions/50)+time.Since(start)/33); err != nil {
			return 0, err
		}
	}
}

// rebuild replaces the disk of one of three brokers, whose partitions hold a record each and sleep.
func rebuild(r *Run) error {
	c, err := r.cluster(3, "cluster", "balsa.replica.sleep.ms=5000")
	if err != nil {
		return err
	}
	defer c.Close()
	cl, err := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	const perTopic = 100
	topics := max(r.sized(10_000)/perTopic, 1)
	for i := range topics {
		if err := r.createMoved(cl, fmt.Sprint("small-", i), moveShape{partitions: perTopic, records: 1, size: 100}); err != nil {
			return err
		}
	}
	ctx := r.timeout(30 * time.Minute)
	if err := awaitSleep(ctx, c); err != nil {
		return err
	}
	victim := c.Nodes[0]
	if err := cmp.Or(c.SetSleepTime(ctx, 30*time.Second), victim.Stop()); err != nil {
		return err
	}
	if err := victim.Wipe(); err != nil {
		return err
	}
	syscall.Sync()
	progress("   starting broker 1 with an empty disk")
	start, cpu := time.Now(), cpuSeconds(c.Nodes[1:])
	if err := victim.Start(); err != nil {
		return err
	}
	if err := cmp.Or(c.WaitReady(ctx), c.WaitMetadata(ctx)); err != nil {
		return err
	}
	if err := awaitMetric(ctx, c, "balsa_cluster_under_replicated_partitions", isZero); err != nil {
		return err
	}
	r.info("Time until "+report.Quantity(float64(topics*perTopic), "replicas")+" are in sync", "s", time.Since(start).Seconds(), nil)
	r.info("CPU time of the three brokers", "s", cpuSeconds(c.Nodes)-cpu, nil)
	return nil
}
