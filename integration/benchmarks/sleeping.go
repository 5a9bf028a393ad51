//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/retry"
)

// maxTopicPartitions is the default of balsa.max.partitions.per.topic.
const maxTopicPartitions = 10_000

// partitionID identifies a partition that createPartitions has created.
type partitionID struct {
	topic string
	index int32
}

// createPartitions creates the given number of partitions with three replicas, in as few topics as possible.
func createPartitions(ctx context.Context, c *harness.Cluster, prefix string, count int) ([]partitionID, error) {
	var all []partitionID
	for len(all) < count {
		topic := fmt.Sprint(prefix, "-", len(all)/maxTopicPartitions)
		partitions := int32(min(count-len(all), maxTopicPartitions))
		if err := c.CreateTopic(ctx, topic, partitions, 3, nil); err != nil {
			return nil, err
		}
		for p := range partitions {
			all = append(all, partitionID{topic, p})
		}
	}
	return all, nil
}

func (p partitionID) record() *kgo.Record {
	return &kgo.Record{Topic: p.topic, Partition: p.index, Value: []byte("x")}
}

// partitionWriter returns a client that sends each record immediately, to the partition that the record names.
func partitionWriter(c *harness.Cluster, opts ...kgo.Opt) (*kgo.Client, error) {
	return c.Client(append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(time.Second), kgo.MaxBufferedRecords(1_000_000))...)
}

// writeEach writes one record to each partition at once.
func writeEach(ctx context.Context, c *harness.Cluster, partitions []partitionID) error {
	cl, err := partitionWriter(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	records := make([]*kgo.Record, len(partitions))
	for i, p := range partitions {
		records[i] = p.record()
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// awaitMetric waits until a metric of every running broker satisfies a condition.
func awaitMetric(ctx context.Context, c *harness.Cluster, name string, ok func(float64) bool) error {
	began := time.Now()
	return harness.Until(ctx, 500*time.Millisecond, "wait for "+name, func() error {
		// A scrape walks all partitions, so a long wait scrapes less often. It ends at most 2 % late.
		if err := retry.Sleep(ctx, min(time.Since(began)/50, 10*time.Second)); err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			m, err := n.Metrics(ctx)
			if value, reported := m[name]; err != nil || !reported || !ok(value) {
				return cmp.Or(err, fmt.Errorf("it is %v at broker %d", value, n.ID))
			}
		}
		return nil
	})
}

func isZero(value float64) bool { return value == 0 }

// awaitSleep waits until no replica is awake. The cluster must have no internal topics, because those never sleep.
func awaitSleep(ctx context.Context, c *harness.Cluster) error {
	return awaitMetric(ctx, c, "balsa_broker_awake_replicas", isZero)
}

// sleepingPartitions measures the creation, the idle cost and the waking of a large number of partitions.
func sleepingPartitions(r *Run) error {
	count := r.sized(100_000)
	c, err := r.cluster(3, "cluster", profiling)
	if err != nil {
		return err
	}
	defer c.Close()
	empty, err := r.memoryOf(c)
	if err != nil {
		return err
	}
	start := time.Now()
	partitions, err := createPartitions(r.timeout(5*time.Minute), c, "idle", count)
	if err != nil {
		return err
	}
	r.atMost("Time to create "+report.Quantity(float64(count), "partitions"), "s", time.Since(start).Seconds(), 30, nil)
	full, err := r.memoryOf(c)
	if err != nil {
		return err
	}
	r.atMost("Live memory per replica", "KiB", (full.live-empty.live)*1024/float64(count), 4, nil)
	r.info("Resident memory per replica, immediately after the creation", "KiB",
		(full.resident-empty.resident)*1024/float64(count), nil)
	if err := r.firstWrites(c, partitions[:min(count, maxTopicPartitions, r.rounds(101, 6))]); err != nil {
		return err
	}
	before, idle := cpuSeconds(c.Nodes), time.Duration(r.rounds(10, 1))*time.Second
	if err := retry.Sleep(r.ctx, idle); err != nil {
		return err
	}
	r.atMost("CPU while idle", "cores", (cpuSeconds(c.Nodes)-before)/idle.Seconds(), 0.1, nil)

	n := c.Nodes[0]
	if err := n.Stop(); err != nil {
		return err
	}
	return r.restart(n, "Time until a restarted broker is ready")
}

// restart starts a stopped broker, and records how long it takes to become ready.
func (r *Run) restart(n *harness.Node, name string) error {
	start := time.Now()
	if err := n.Start(); err != nil {
		return err
	}
	if err := n.WaitReady(r.timeout(3 * time.Minute)); err != nil {
		return err
	}
	r.atMost(name, "s", time.Since(start).Seconds(), 10, nil)
	return nil
}

// firstWrites writes to partitions of one topic, one at a time: first when they have never been written, and then when
// they sleep again. They also sleep when it returns.
func (r *Run) firstWrites(c *harness.Cluster, partitions []partitionID) error {
	ctx := r.timeout(3 * time.Minute)
	cl, err := partitionWriter(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	// This write fetches the topic's metadata and a producer ID.
	if err := cl.ProduceSync(ctx, partitions[0].record()).FirstErr(); err != nil {
		return err
	}
	if err := c.SetSleepTime(ctx, time.Second); err != nil {
		return err
	}
	for _, state := range []string{"that was never written", "that sleeps"} {
		var latencies []float64
		for _, p := range partitions[1:] {
			start := time.Now()
			if err := cl.ProduceSync(ctx, p.record()).FirstErr(); err != nil {
				return err
			}
			latencies = append(latencies, float64(time.Since(start))/1e6)
		}
		r.atMost("First write to a partition "+state+", median", "ms", median(latencies), 15, latencies)
		if err := awaitSleep(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// overload writes one record each to many sleeping partitions at once, while another topic is under a light load.
func overload(r *Run) error {
	count := r.sized(20_000)
	c, err := r.cluster(3, "cluster", profiling)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx := r.timeout(10 * time.Minute)
	partitions, err := createPartitions(ctx, c, "burst", count)
	if err != nil {
		return err
	}
	if err := c.CreateTopic(ctx, "steady", 3, 3, nil); err != nil {
		return err
	}
	steady, err := partitionWriter(c, kgo.DefaultProduceTopic("steady"))
	if err != nil {
		return err
	}
	defer steady.Close()
	if _, _, err := produceAtRate(ctx, steady, 6, 1, 3); err != nil { // This wakes the partitions.
		return err
	}

	var latencies []float64
	var health clusterWatch
	burst, burstEnded := context.WithCancel(ctx)
	defer burstEnded()
	if err := health.sample(ctx, c); err != nil {
		return err
	}
	var g errgroup.Group
	g.Go(func() error {
		for burst.Err() == nil {
			times, _, err := produceAtRate(ctx, steady, failoverRate, 1, 3)
			if err != nil {
				return err
			}
			latencies = append(latencies, times...)
		}
		return nil
	})
	g.Go(func() (err error) {
		for err == nil && retry.Sleep(burst, 500*time.Millisecond) == nil {
			err = health.sample(ctx, c)
		}
		return err
	})
	start := time.Now()
	err = writeEach(ctx, c, partitions)
	took := time.Since(start)
	burstEnded()
	if err := errors.Join(err, g.Wait(), health.sample(ctx, c)); err != nil {
		return err
	}
	r.info("Time until each of "+report.Quantity(float64(count), "sleeping partitions")+" has a record", "s",
		took.Seconds(), nil)
	r.atMost("Latency of another topic, 99th percentile", "ms", percentile(latencies, 0.99), 1000, latencies)
	r.atMost("Elections of a controller", "", health.lastTerm-health.firstTerm, 0, nil)
	r.atMost("Samples in which a broker considered another one down", "", float64(health.incomplete), 0, nil)
	r.info("Most replicas awake on one broker", "", health.mostAwake, nil)

	start = time.Now()
	err = c.CreateTopic(ctx, "too-wide", maxTopicPartitions+1, 3, nil)
	if !errors.Is(err, kerr.InvalidPartitions) && !errors.Is(err, kerr.PolicyViolation) {
		return fmt.Errorf("a topic beyond the limit was not refused: %w", cmp.Or(err, errors.New("it was created")))
	}
	r.atMost("Time until a topic beyond the limit is refused", "ms", float64(time.Since(start))/1e6, 1000, nil)
	refusal, _ := r.command(c.Nodes[0], "topic", "create", "too-wide", "--partitions",
		strconv.Itoa(maxTopicPartitions+1))
	if !strings.Contains(refusal, "10000") {
		return fmt.Errorf("the refusal does not name the limit: %s", refusal)
	}
	return nil
}

// clusterWatch follows the controller and the membership through the metrics of all brokers.
type clusterWatch struct {
	firstTerm, lastTerm float64 // of the controller
	incomplete          int     // the samples in which a broker did not consider all brokers alive
	mostAwake           float64
}

func (w *clusterWatch) sample(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes {
		m, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		w.lastTerm = max(w.lastTerm, m["balsa_controller_term"])
		w.firstTerm = cmp.Or(w.firstTerm, w.lastTerm)
		w.mostAwake = max(w.mostAwake, m["balsa_broker_awake_replicas"])
		if int(m["balsa_cluster_brokers_alive"]) < len(c.Nodes) {
			w.incomplete++
		}
	}
	return nil
}

// command runs the balsa command against a broker, and returns its output.
func (r *Run) command(n *harness.Node, args ...string) (string, error) {
	bin, err := harness.Build()
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(r.timeout(5*time.Minute), bin, append(args, "--brokers", n.KafkaAddr)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("balsa %s: %w: %.2000s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// compareCreation creates topics of one partition, 100 per request, on Balsa and on Kafka. A first round warms up the
// brokers.
func compareCreation(r *Run) error {
	count := r.sized(1000)
	title := "Create " + report.Quantity(float64(count), "topics")
	var seconds []float64
	measure := func(c *comparison) error {
		cl, err := c.brokers.Client()
		if err != nil {
			return err
		}
		defer cl.Close()
		admin := kadm.NewClient(cl)
		admin.SetTimeoutMillis(60_000)
		const warmUp = 100
		if err := c.brokers.CreateTopic(c.ctx, "first", 1, 3, nil); err != nil { // This waits for all brokers.
			return err
		}
		topics := make([]string, warmUp+count)
		for i := range topics {
			topics[i] = fmt.Sprint("small-", i)
		}
		if err := createInRequests(c.ctx, admin, topics[:warmUp]); err != nil {
			return err
		}
		if err := retry.Sleep(c.ctx, 2*time.Second); err != nil { // Kafka creates the replicas in the background.
			return err
		}
		start := time.Now()
		err = createInRequests(c.ctx, admin, topics[warmUp:])
		seconds = append(seconds, time.Since(start).Seconds())
		return err
	}
	if err := r.currentBalsa().run(measure); err != nil {
		return err
	}
	r.info(title+": Balsa", "s", seconds[0], nil)
	startKafka := func() (*peers.Cluster, error) { return peers.StartKafka(r.ctx, r.dir) }
	if err := r.comparePeer(startKafka, measure); err != nil {
		return err
	}
	r.info(title+": Kafka", "s", seconds[1], nil)
	r.atMost(title+": ratio", "", seconds[0]/seconds[1], 0.5, nil)
	return nil
}

// createInRequests creates topics with one partition and three replicas, 100 per request.
func createInRequests(ctx context.Context, admin *kadm.Client, topics []string) error {
	for request := range slices.Chunk(topics, 100) {
		created, err := admin.CreateTopics(ctx, 1, 3, nil, request...)
		if err := cmp.Or(err, created.Error()); err != nil {
			return err
		}
	}
	return nil
}
