//go:build benchmarks

package main

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/retry"
)

// moveShape is a topic with three replicas, of which one moves back and forth between the brokers 1 and 4.
type moveShape struct {
	title          string
	partitions     int
	records, size  int // per partition
	warmUp, rounds int
	pause          time.Duration // before a measured move, while the brokers delete the replicas of the last one
	target         float64       // Balsa's time as a fraction of Kafka's
}

// compareMoves measures reassignments in clusters of four brokers. The first shape also warms up Kafka for the others.
func compareMoves(r *Run) error {
	many := r.sized(1000)
	large := r.rounds(1<<30, 1<<26)
	shapes := []moveShape{
		{
			title: report.Quantity(float64(many), "small partitions"), partitions: many, records: 10, size: 100,
			warmUp: r.rounds(25, 1), rounds: r.rounds(5, 1), pause: 6 * time.Second, target: 0.5,
		},
		{
			title: "One small partition", partitions: 1, records: 10, size: 100,
			warmUp: r.rounds(100, 1), rounds: r.rounds(21, 1), pause: time.Second / 3, target: 0.5,
		},
		{
			title: fmt.Sprint(large>>20, " MiB in 12 partitions"), partitions: 12, records: large / 12 >> 14, size: 1 << 14,
			warmUp: r.rounds(3, 1), rounds: r.rounds(5, 1), pause: 3 * time.Second, target: 1,
		},
	}
	c, err := r.cluster(4, "cluster")
	if err != nil {
		return err
	}
	compiled := slices.Clone(shapes)
	for i := range compiled {
		compiled[i].warmUp = 1 // Balsa has no JIT compiler
	}
	balsa, err := r.timeMoves("Balsa", c, compiled)
	c.Close()
	if err != nil {
		return err
	}
	startKafka := func() (*peers.Cluster, error) {
		// By default, Kafka keeps a removed replica for a minute, which would fill the disk between the rounds.
		settings := []string{"min.insync.replicas=2", "log.segment.delete.delay.ms=1000"}
		k, err := peers.NewKafka(r.ctx, peers.KafkaOptions{Dir: r.dir, Nodes: 3, Settings: settings})
		if err != nil {
			return nil, err
		}
		if err := k.AddBrokers(r.ctx, 1); err != nil {
			k.Close()
			return nil, err
		}
		return k.Cluster, nil
	}
	return r.comparePeer(startKafka, func(c *comparison) error {
		kafka, err := r.timeMoves("Kafka", c.brokers, shapes)
		for i := range kafka {
			r.atMost(shapes[i].title+": ratio", "", balsa[i]/kafka[i], shapes[i].target, nil)
		}
		return err
	})
}

// timeMoves returns the median seconds of each shape.
func (r *Run) timeMoves(product string, c *harness.Cluster, shapes []moveShape) (medians []float64, err error) {
	cl, err := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(64<<20))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	for i, s := range shapes {
		// The warm-up has a topic of its own, because few partitions have been moved dozens of times.
		cold, _, err := r.moveRepeatedly(cl, fmt.Sprint("warm-up-", i), s, s.warmUp, 0)
		if err != nil {
			return nil, err
		}
		warm, synced, err := r.moveRepeatedly(cl, fmt.Sprint("moved-", i), s, s.rounds, s.pause)
		if err != nil {
			return nil, err
		}
		r.info(s.title+", first move: "+product, "s", cold[0], nil)
		r.info(s.title+": "+product, "s", median(warm), warm)
		r.info(s.title+", until it is on disk: "+product, "s", median(synced), synced)
		medians = append(medians, median(warm))
	}
	return medians, nil
}

// moveRepeatedly creates a topic, moves it back and forth, and deletes it. It returns the seconds of each move,
// without and with a final sync of the page cache.
func (r *Run) moveRepeatedly(
	cl *kgo.Client, topic string, s moveShape, rounds int, pause time.Duration,
) (seconds, synced []float64, err error) {
	if err := r.createMoved(cl, topic, s); err != nil {
		return nil, nil, err
	}
	for round := range rounds {
		time.Sleep(pause)
		syscall.Sync()
		took, err := r.timeMove(cl, topic, s.partitions, []int32{4, 1}[round%2])
		if err != nil {
			return nil, nil, err
		}
		seconds = append(seconds, took.Seconds())
		ended := time.Now()
		syscall.Sync()
		synced = append(synced, (took + time.Since(ended)).Seconds())
	}
	cl.PurgeTopicsFromClient(topic)
	_, err = kadm.NewClient(cl).DeleteTopic(r.ctx, topic)
	time.Sleep(s.pause)
	return seconds, synced, err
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
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(r.ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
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
	ctx := r.timeout(10 * time.Minute)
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
