//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/mirrors"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/openloop"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	bulkPartitions   = 16
	steadyPartitions = 4
	steadyRate       = 10_000 // records per second
)

// migration copies from Kafka into a new cluster of Balsa, with a mirror or with MirrorMaker 2.
type migration struct {
	*Run
	tool           string
	source, target *harness.Cluster
	steady         string // the topic that is written during the copy
}

// migrationFigures are measured in the same way for both tools.
type migrationFigures struct {
	copyRate  float64   // of the first copy, in records per second
	lags      []float64 // in milliseconds
	misplaced [2]int    // the records skipped or repeated by a group at the end of the topic, and by one in its middle
}

var groupPositions = [2]string{"at the end", "in the middle"}

// compareMirrors moves the same records from Apache Kafka to Balsa, first with a mirror and then with MirrorMaker 2.
func compareMirrors(r *Run) error {
	kafka, err := peers.StartKafka(r.ctx, r.dir, "offsets.topic.num.partitions=3")
	if err != nil {
		return err
	}
	defer kafka.Close()
	r.result.Version = kafka.Version
	source := harness.Attach(kafka.Addrs(), make([]string, len(kafka.Nodes)))
	if _, err := r.fill(source, "bulk", bulkPartitions, r.bulkRecords()); err != nil {
		return err
	}
	if err := r.warmUpSource(source); err != nil {
		return err
	}
	if err := r.migrate("Balsa", source, (*migration).withMirror); err != nil {
		return err
	}
	return r.migrate("MirrorMaker 2", source, (*migration).withMirrorMaker)
}

// warmUpSource runs the steady load against Kafka alone. While Kafka's JVMs compile the code for small requests, they
// delay fetches by up to 250 ms, which would count against the tool that is measured first.
func (r *Run) warmUpSource(source *harness.Cluster) error {
	for round := range 2 {
		m := &migration{Run: r, source: source, target: source, steady: fmt.Sprint("warm-up-", round)}
		if err := source.CreateTopic(r.ctx, m.steady, steadyPartitions, 3, nil); err != nil {
			return err
		}
		if _, err := m.lags(r.timeout(2 * time.Minute)); err != nil {
			return err
		}
	}
	return nil
}

func (r *Run) bulkRecords() int { return r.rounds(1_500_000, 100_000) }

// fill creates a topic with a replica on each broker, writes records of 1 KiB, and returns their rate.
func (r *Run) fill(c *harness.Cluster, topic string, partitions int32, records int) (float64, error) {
	if err := c.CreateTopic(r.ctx, topic, partitions, int16(len(c.Nodes)), nil); err != nil {
		return 0, err
	}
	result, err := r.bench(c.Bootstrap(), "produce", "--topic", topic, "--acks", "all", "--record-size", 1024,
		"--records", records)
	syscall.Sync()
	return result.Rate, err
}

func (r *Run) migrate(tool string, source *harness.Cluster, run func(*migration) error) error {
	name, _, _ := strings.Cut(tool, " ")
	target, err := r.cluster(3, name)
	if err != nil {
		return err
	}
	defer target.Close()
	m := &migration{Run: r, tool: tool, source: source, target: target, steady: "steady-" + name}
	if err := source.CreateTopic(r.ctx, m.steady, steadyPartitions, 3, nil); err != nil {
		return err
	}
	return run(m)
}

func (m *migration) withMirror() error {
	produceRate, err := m.fill(m.target, "direct", bulkPartitions, m.bulkRecords())
	if err != nil {
		return err
	}
	if _, err := mirrors.Command(m.ctx, m.target, "topic", "delete", "direct", "--yes"); err != nil {
		return err
	}
	if _, err := mirrors.Command(m.ctx, m.target, "mirror", "create", "old", "--from", mirrors.Brokers(m.source),
		"--topics", "bulk|"+m.steady); err != nil {
		return err
	}
	f, err := m.measure(func(ctx context.Context, group string, stopped time.Time) error {
		return harness.Until(ctx, 500*time.Millisecond, "wait until the group may move", func() error {
			status, err := mirrors.Status(ctx, m.target, "old")
			if err == nil && !mirrors.MayMove(status, group, stopped) {
				err = fmt.Errorf("the groups are %+v", status.Groups)
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	m.info("First copy of 1 KiB records: Balsa", "records/s", f.copyRate, nil)
	m.atLeast("First copy, relative to producing the same records", "%", 100*f.copyRate/produceRate, 80, nil)
	m.atMost("Lag at 10,000 records/s, 99th percentile: Balsa", "ms", percentile(f.lags, 0.99), 100, f.lags)
	for i, position := range groupPositions {
		m.atMost("Records skipped or repeated by a group "+position+" of a topic: Balsa", "",
			float64(f.misplaced[i]), 0, nil)
	}
	return m.promote()
}

// promote measures the pause of a producer that moves.
func (m *migration) promote() error {
	ctx := m.timeout(2 * time.Minute)
	last := []partitionID{{m.steady, 0}}
	if err := writeEach(ctx, m.source, last); err != nil {
		return err
	}
	start := time.Now()
	if _, err := mirrors.Command(ctx, m.target, "mirror", "promote", "old", "--wait"); err != nil {
		return err
	}
	if err := writeEach(ctx, m.target, last); err != nil {
		return err
	}
	m.atMost("Time from the last write to Kafka to the first write to Balsa", "s", time.Since(start).Seconds(), 10, nil)
	return nil
}

func (m *migration) withMirrorMaker() error {
	// These settings give the most exact translation of offsets that MirrorMaker has, and make it frequent.
	mirrorMaker, err := peers.StartMirrorMaker(m.ctx, m.dir,
		"clusters=old,new", "old.bootstrap.servers="+mirrors.Brokers(m.source),
		"new.bootstrap.servers="+mirrors.Brokers(m.target),
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy", "tasks.max=2",
		"old->new.enabled=true", "old->new.topics=bulk,"+m.steady, "old->new.groups="+m.steady+"-.*",
		"old->new.offset.lag.max=0", "old->new.offset-syncs.topic.location=target",
		"old->new.sync.group.offsets.enabled=true", "old->new.sync.group.offsets.interval.seconds=1",
		"old->new.emit.checkpoints.interval.seconds=1", "old->new.refresh.groups.interval.seconds=1",
		"old->new.sync.topic.acls.enabled=false", "emit.heartbeats.enabled=false",
		// The producer's default batch size of 16 KiB would limit the first copy.
		"new.producer.batch.size=1000000", "new.producer.linger.ms=5")
	if err != nil {
		return err
	}
	defer mirrorMaker.Close()
	f, err := m.measure(func(ctx context.Context, _ string, stopped time.Time) error {
		// MirrorMaker does not say when it is done. This is the time for twenty checkpoints.
		return retry.Sleep(ctx, time.Until(stopped.Add(20*time.Second)))
	})
	if err != nil {
		return err
	}
	m.info("First copy of 1 KiB records: "+m.tool, "records/s", f.copyRate, nil)
	m.info("Lag at 10,000 records/s, 99th percentile: "+m.tool, "ms", percentile(f.lags, 0.99), f.lags)
	for i, position := range groupPositions {
		m.info("Records skipped or repeated by a group "+position+" of a topic: "+m.tool, "",
			float64(f.misplaced[i]), nil)
	}
	return nil
}

// measure runs after the copy has been started. The function awaitGroup returns when a stopped group may move.
func (m *migration) measure(awaitGroup func(context.Context, string, time.Time) error) (f migrationFigures, err error) {
	ctx := m.timeout(10 * time.Minute)
	if f.copyRate, err = copyRate(ctx, m.target, "bulk", m.bulkRecords()); err != nil {
		return f, err
	}
	syscall.Sync()
	// The groups exist before the load starts, as those of a running application do.
	if _, err := m.commitGroups(ctx); err != nil {
		return f, err
	}
	if f.lags, err = m.lags(ctx); err != nil {
		return f, err
	}
	logs, err := m.commitGroups(ctx)
	if err != nil {
		return f, err
	}
	stopped := time.Now()
	for i := range groupPositions {
		if err := awaitGroup(ctx, m.group(i), stopped); err != nil {
			return f, err
		}
		if f.misplaced[i], err = m.misplaced(ctx, i, logs); err != nil {
			return f, err
		}
	}
	return f, nil
}

// copyRate waits until a topic has the given number of records. It returns their rate from the arrival of the first
// ones, so that the start of the copying tool does not count.
func copyRate(ctx context.Context, target *harness.Cluster, topic string, records int) (rate float64, err error) {
	var start time.Time
	var first int64
	err = harness.Until(ctx, 50*time.Millisecond, "wait for the copy of "+topic, func() error {
		logs, err := mirrors.Bounds(ctx, target, topic, false)
		var copied int64
		for _, l := range logs {
			copied += l.End
		}
		if first == 0 {
			start, first = time.Now(), copied
		}
		if copied < int64(records) {
			return cmp.Or(err, fmt.Errorf("%d records have arrived", copied))
		}
		rate = float64(copied-first) / time.Since(start).Seconds()
		return nil
	})
	return rate, err
}

// lags writes numbered records to the source at a steady rate. It returns the time from each acknowledgement until a
// consumer of the target has the record. The first third of the records warms up the programs.
func (m *migration) lags(ctx context.Context) ([]float64, error) {
	total := steadyRate * m.rounds(30, 3)
	producer, err := m.source.Client(kgo.DefaultProduceTopic(m.steady), kgo.ProducerLinger(2*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	consumer, err := m.target.Client(kgo.ConsumeTopics(m.steady))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	acked, arrived := make([]time.Time, total), make([]time.Time, total)
	failed := kgo.AbortingFirstErrPromise(producer)
	var producing sync.WaitGroup
	producing.Go(func() {
		openloop.Each(ctx, time.Now(), steadyRate, 0, func(i int64, _ time.Time) bool {
			promise := failed.Promise()
			r := &kgo.Record{Partition: int32(i % steadyPartitions), Key: fmt.Append(nil, i), Value: make([]byte, 100)}
			producer.Produce(ctx, r, func(r *kgo.Record, err error) {
				acked[i] = time.Now()
				promise(r, err)
			})
			return i+1 < int64(total)
		})
	})
	for missing := total; missing > 0 && ctx.Err() == nil; {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if i, err := strconv.Atoi(string(r.Key)); err == nil && arrived[i].IsZero() {
				arrived[i] = time.Now()
				missing--
			}
		})
	}
	producing.Wait()
	if err := errors.Join(failed.Err(), ctx.Err()); err != nil {
		return nil, err
	}
	var lags []float64
	for i := total / 3; i < total; i++ {
		lags = append(lags, max(float64(arrived[i].Sub(acked[i]))/1e6, 0))
	}
	return lags, nil
}

func (m *migration) group(i int) string { return fmt.Sprint(m.steady, "-", i) }

// groupOffset returns the committed offset of group i in a partition of the source.
func groupOffset(i int, l mirrors.Log) int64 { return l.End / int64(i+1) }

// commitGroups commits the offsets of both groups in the source, and returns the bounds of the source's partitions.
func (m *migration) commitGroups(ctx context.Context) (logs []mirrors.Log, err error) {
	client, err := m.source.Client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	err = harness.Until(ctx, 200*time.Millisecond, "commit offsets", func() error {
		logs, err = mirrors.Bounds(ctx, m.source, m.steady, false)
		for i := range groupPositions {
			var offsets kadm.Offsets
			for p, l := range logs {
				offsets.AddOffset(m.steady, int32(p), groupOffset(i, l), -1)
			}
			err = errors.Join(err, kadm.NewClient(client).CommitAllOffsets(ctx, m.group(i), offsets))
		}
		return err
	})
	return logs, err
}

// misplaced counts the records that group i would skip or repeat if it continued in the target. A partition without a
// committed offset is read from its start.
func (m *migration) misplaced(ctx context.Context, i int, source []mirrors.Log) (count int, err error) {
	client, err := m.target.Client()
	if err != nil {
		return 0, err
	}
	defer client.Close()
	committed, err := kadm.NewClient(client).FetchOffsets(ctx, m.group(i))
	if err := cmp.Or(err, committed.Error()); err != nil {
		return 0, err
	}
	logs, err := mirrors.Read(ctx, m.target, m.steady, true)
	for p, l := range logs {
		for _, r := range l.Data() {
			number, _ := strconv.ParseInt(r.Key, 10, 64)
			readBefore := number/steadyPartitions < groupOffset(i, source[p])
			readAfter := r.Offset >= committed[m.steady][int32(p)].At
			if readBefore == readAfter {
				count++
			}
		}
	}
	return count, err
}
