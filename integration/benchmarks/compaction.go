//go:build benchmarks

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
)

const (
	compactedTopic = "overwritten"
	compactedKeys  = 1000
	compactedValue = 100 // bytes
)

// overwrites records the last acknowledged record of each key.
type overwrites struct {
	mu   sync.Mutex
	last map[string]harness.LastRecord
	end  int64
	err  error
}

func (o *overwrites) acked(r *kgo.Record, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		if o.err == nil {
			o.err = err
		}
		return
	}
	if key := string(r.Key); r.Offset >= o.last[key].Offset {
		o.last[key] = harness.LastRecord{Offset: r.Offset, Value: string(r.Value)}
	}
	o.end = max(o.end, r.Offset+1)
}

// compaction repeatedly overwrites 1,000 keys while brokers are killed. It then checks the remaining records on disk,
// and with three clients that read the topic to its end.
func compaction(r *Run) error {
	records := r.rounds(100_000_000, 2_000_000)
	if r.records > 0 {
		records = r.records
	}
	c, err := r.cluster(3, "cluster", "log.cleaner.backoff.ms=1000")
	if err != nil {
		return err
	}
	defer c.Close()
	set := func(v string) *string { return &v }
	err = c.CreateTopic(r.timeout(30*time.Second), compactedTopic, 1, 3, map[string]*string{
		"cleanup.policy": set("compact"), "segment.bytes": set(strconv.Itoa(r.rounds(16<<20, 1<<20))), "delete.retention.ms": set("5000"),
	})
	if err != nil {
		return err
	}
	cl, err := c.Client(kgo.DefaultProduceTopic(compactedTopic), kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(50_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	o := &overwrites{last: map[string]harness.LastRecord{}}
	start := time.Now()
	stopKills := make(chan struct{})
	kills := make(chan int, 1)
	go func() { kills <- killSome(c, stopKills) }()
	ctx := r.timeout(3 * time.Hour)
	for i := range records {
		value := fmt.Appendf(nil, "%d ", i)
		value = append(value, bytes.Repeat([]byte{'x'}, compactedValue-len(value))...)
		cl.Produce(ctx, &kgo.Record{Key: fmt.Appendf(nil, "key-%d", rand.IntN(compactedKeys)), Value: value}, o.acked)
		if o.failed() {
			break
		}
	}
	err = errors.Join(cl.Flush(ctx), o.err)
	close(stopKills)
	n := <-kills
	if err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	r.info("Records written", "", float64(records), nil)
	r.info("Produce rate", "records/s", float64(records)/time.Since(start).Seconds(), nil)
	r.info("Brokers killed", "", float64(n), nil)
	if err := c.WaitCaughtUp(r.timeout(2*time.Minute), compactedTopic, 1); err != nil {
		return err
	}
	if err := closedSegments(r, c, o); err != nil {
		return err
	}
	if err := tombstones(r, c, cl, o); err != nil {
		return err
	}
	// A wiped broker must rebuild its replica from the compacted logs of the others.
	fresh := c.Nodes[2]
	if err := errors.Join(fresh.Stop(), fresh.Wipe(), fresh.Start()); err != nil {
		return err
	}
	start = time.Now()
	if err := errors.Join(fresh.WaitReady(r.timeout(time.Minute)), c.WaitCaughtUp(r.timeout(3*time.Minute), compactedTopic, 1)); err != nil {
		return err
	}
	r.info("Time until a wiped broker has the topic again", "s", time.Since(start).Seconds(), nil)
	for client, read := range map[string]func(context.Context, *harness.Cluster, int64) (map[string]harness.LastRecord, error){
		"franz-go": readFranz, "sarama": readSarama, "kcat": readKcat,
	} {
		got, err := read(r.timeout(2*time.Minute), c, o.end)
		if err != nil {
			return fmt.Errorf("%s: %w", client, err)
		}
		r.atMost("Keys that "+client+" reads incorrectly", "", float64(o.differ(got)), 0, nil)
	}
	for _, n := range c.Nodes {
		if err := n.Stop(); err != nil {
			return err
		}
		got, next, err := n.Keys(compactedTopic, 0)
		if err != nil {
			return err
		}
		if next < o.end {
			return fmt.Errorf("broker %d ends at offset %d of %d", n.ID, next, o.end)
		}
		r.atMost(fmt.Sprintf("Keys that broker %d stores incorrectly", n.ID), "", float64(o.differ(got)), 0, nil)
	}
	return nil
}

func (o *overwrites) failed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err != nil
}

// differ counts the keys for which the argument got does not hold the last record that was written.
func (o *overwrites) differ(got map[string]harness.LastRecord) int {
	n := 0
	for key, want := range o.last {
		if got[key] != want {
			n++
		}
	}
	return n + max(len(got)-len(o.last), 0)
}

// killSome kills and restarts random brokers until stop is closed. All brokers are running when it returns.
func killSome(c *harness.Cluster, stop <-chan struct{}) (kills int) {
	for {
		select {
		case <-stop:
			return kills
		case <-time.After(4 * time.Second):
		}
		n := c.Nodes[rand.IntN(len(c.Nodes))]
		if err := n.Kill(); err != nil {
			continue
		}
		kills++
		time.Sleep(time.Second)
		for n.Start() != nil {
			time.Sleep(100 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		_ = n.WaitReady(ctx)
		_ = c.WaitCaughtUp(ctx, compactedTopic, 1) // Wait, so that only one broker fails at a time.
		cancel()
	}
}

// closedSegments waits until the closed segments of every broker hold less than three times the live data.
func closedSegments(r *Run, c *harness.Cluster, o *overwrites) error {
	live := int64(0)
	for key, rec := range o.last {
		live += int64(len(key) + len(rec.Value))
	}
	var ratios, files []float64
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		ratios, files = nil, nil
		worst := 0.0
		for _, n := range c.Nodes {
			size, count, err := n.ClosedSegments(compactedTopic, 0)
			if err != nil {
				return err
			}
			ratios, files = append(ratios, float64(size)/float64(live)), append(files, float64(count))
			worst = max(worst, float64(size)/float64(live))
		}
		if worst < 3 || time.Now().After(deadline) {
			r.atMost("Size of the closed segments, relative to the live data", "times", worst, 3, ratios)
			r.info("Closed segments", "", percentile(files, 1), files)
			return nil
		}
	}
}

// tombstones deletes some keys, writes others so that the segment is closed, and waits until no reader sees the tombstones.
func tombstones(r *Run, c *harness.Cluster, cl *kgo.Client, o *overwrites) error {
	const deleted = 10
	ctx := r.timeout(2 * time.Minute)
	for i := range deleted {
		cl.Produce(ctx, &kgo.Record{Key: fmt.Appendf(nil, "key-%d", i)}, o.acked)
	}
	for i := range r.rounds(400_000, 40_000) {
		value := append(fmt.Appendf(nil, "after %d ", i), bytes.Repeat([]byte{'x'}, compactedValue)...)
		cl.Produce(ctx, &kgo.Record{Key: fmt.Appendf(nil, "key-%d", deleted+rand.IntN(compactedKeys-deleted)), Value: value}, o.acked)
	}
	if err := errors.Join(cl.Flush(ctx), o.err); err != nil {
		return fmt.Errorf("delete keys: %w", err)
	}
	for i := range deleted {
		delete(o.last, fmt.Sprintf("key-%d", i))
	}
	for start := time.Now(); ; time.Sleep(time.Second) {
		got, err := readFranz(ctx, c, o.end)
		if err != nil {
			return err
		}
		left := 0
		for key := range got {
			if _, ok := o.last[key]; !ok {
				left++
			}
		}
		if left == 0 {
			r.info("Time until tombstones are removed", "s", time.Since(start).Seconds(), nil)
			return nil
		}
	}
}

func readFranz(ctx context.Context, c *harness.Cluster, end int64) (map[string]harness.LastRecord, error) {
	cl, err := c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{compactedTopic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, compactedTopic)
	if err != nil {
		return nil, err
	}
	e, ok := ends.Lookup(compactedTopic, 0)
	if e.Err != nil {
		return nil, e.Err
	}
	if !ok || e.Offset != end {
		return nil, fmt.Errorf("the end is offset %d, written were %d", e.Offset, end)
	}
	got := map[string]harness.LastRecord{}
	for at := int64(-1); at < end-1; {
		fs := cl.PollFetches(ctx)
		if err := fs.Err0(); err != nil {
			return nil, fmt.Errorf("at offset %d of %d: %w", at, end, err)
		}
		fs.EachRecord(func(r *kgo.Record) {
			if r.Offset <= at {
				err = fmt.Errorf("offset %d after %d", r.Offset, at)
			}
			at = r.Offset
			got[string(r.Key)] = harness.LastRecord{Offset: r.Offset, Value: string(r.Value)}
		})
		if err != nil {
			return nil, err
		}
	}
	return got, nil
}

func readSarama(ctx context.Context, c *harness.Cluster, end int64) (map[string]harness.LastRecord, error) {
	cfg := sarama.NewConfig()
	cfg.Version = sarama.MaxVersion
	consumer, err := sarama.NewConsumer(c.Bootstrap(), cfg)
	if err != nil {
		return nil, err
	}
	defer func() { _ = consumer.Close() }()
	pc, err := consumer.ConsumePartition(compactedTopic, 0, sarama.OffsetOldest)
	if err != nil {
		return nil, err
	}
	defer func() { _ = pc.Close() }()
	got := map[string]harness.LastRecord{}
	for at := int64(-1); at < end-1; {
		select {
		case m := <-pc.Messages():
			at = m.Offset
			got[string(m.Key)] = harness.LastRecord{Offset: m.Offset, Value: string(m.Value)}
		case <-ctx.Done():
			return nil, fmt.Errorf("at offset %d of %d: %w", at, end, ctx.Err())
		}
	}
	return got, nil
}

func readKcat(ctx context.Context, c *harness.Cluster, end int64) (map[string]harness.LastRecord, error) {
	cmd := exec.CommandContext(ctx, "kcat", "-b", strings.Join(c.Bootstrap(), ","), "-C", "-t", compactedTopic, "-p", "0",
		"-o", "beginning", "-e", "-q", "-f", "%o %k %s\n")
	out, err := cmd.Output()
	if err != nil {
		return nil, err
	}
	got := map[string]harness.LastRecord{}
	last := int64(-1)
	for line := range strings.Lines(string(out)) {
		offset, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		key, value, _ := strings.Cut(rest, " ")
		if last, err = strconv.ParseInt(offset, 10, 64); err != nil {
			return nil, fmt.Errorf("kcat printed %q", line)
		}
		got[key] = harness.LastRecord{Offset: last, Value: value}
	}
	if last != end-1 {
		return nil, fmt.Errorf("kcat ended at offset %d of %d", last, end)
	}
	return got, nil
}
