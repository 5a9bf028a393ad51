//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
)

// thousands creates a topic with 3,000 partitions, puts it under a light load, kills and restarts a broker, and deletes
// the topic.
func thousands(r *Run) error {
	const partitions = 3000
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	start := time.Now()
	if err := c.CreateTopic(r.timeout(2*time.Minute), "thousands", partitions, 3, nil); err != nil {
		return err
	}
	r.atMost("Time to create the topic", "s", time.Since(start).Seconds(), 15, nil)
	cores, err := r.idleCores(time.Duration(r.rounds(30, 10))*time.Second, c)
	if err != nil {
		return err
	}
	r.atMost("CPU while idle", "cores", cores[0], 0.35, nil)

	cl, err := c.Client(kgo.DefaultProduceTopic("thousands"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(100_000))
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := lightLoad(r, c, cl, "", partitions, nil); err != nil {
		return err
	}
	victim := c.Nodes[1]
	if err := lightLoad(r, c, cl, " while a broker is killed", partitions, func() error {
		waits, err := failoverTimes(r.timeout(time.Minute), cl, victim, "thousands")
		r.atMost("Time until a partition of the killed broker has a new leader, 99th percentile", "s", percentile(waits, 0.99), 3, waits)
		return err
	}); err != nil {
		return err
	}
	start = time.Now()
	if err := victim.Start(); err != nil {
		return err
	}
	if err := victim.WaitReady(r.timeout(2 * time.Minute)); err != nil {
		return err
	}
	r.atMost("Time until the restarted broker is ready", "s", time.Since(start).Seconds(), 10, nil)
	if err := c.WaitCaughtUp(r.timeout(2*time.Minute), "thousands", partitions); err != nil {
		return err
	}
	r.info("Time until all of its replicas are in sync", "s", time.Since(start).Seconds(), nil)
	start = time.Now()
	if _, err := kadm.NewClient(cl).DeleteTopic(r.timeout(2*time.Minute), "thousands"); err != nil {
		return err
	}
	r.info("Time to delete the topic", "s", time.Since(start).Seconds(), nil)
	return nil
}

// lightLoad writes one batch a second to each partition. If the function meanwhile is not nil, lightLoad calls it after
// a quarter of the time.
func lightLoad(r *Run, c *harness.Cluster, cl *kgo.Client, what string, partitions int, meanwhile func() error) error {
	if _, _, err := produceAtRate(r.timeout(time.Minute), cl, partitions, 2, partitions); err != nil { // warm-up
		return err
	}
	seconds := r.rounds(20, 8)
	done := make(chan error, 1)
	if meanwhile != nil {
		go func() {
			time.Sleep(time.Duration(seconds) * time.Second / 4)
			done <- meanwhile()
		}()
	} else {
		done <- nil
	}
	before := cpuSeconds(c.Nodes)
	times, took, err := produceAtRate(r.timeout(2*time.Minute), cl, partitions, seconds, partitions)
	used := cpuSeconds(c.Nodes) - before
	if err := errors.Join(err, <-done); err != nil {
		return err
	}
	of := "One batch a second per partition" + what + ": "
	r.info(of+"latency, median", "ms", median(times), nil)
	r.info(of+"latency, 99th percentile", "ms", percentile(times, 0.99), nil)
	r.info(of+"latency, maximum", "ms", percentile(times, 1), nil)
	if meanwhile == nil {
		r.info(of+"CPU", "cores", used/took.Seconds(), nil)
	}
	return nil
}

// failoverTimes kills a broker. For each partition that the broker led, it returns the seconds until the metadata names
// another leader.
func failoverTimes(ctx context.Context, cl *kgo.Client, victim *harness.Node, topic string) (waits []float64, err error) {
	admin := kadm.NewClient(cl)
	leaders := func() (map[int32]int32, error) {
		m, err := admin.Metadata(ctx, topic)
		if err != nil {
			return nil, err
		}
		led := map[int32]int32{}
		for _, p := range m.Topics[topic].Partitions {
			led[p.Partition] = p.Leader
		}
		return led, nil
	}
	orphans, err := leaders()
	if err != nil {
		return nil, err
	}
	start := time.Now()
	if err := victim.Kill(); err != nil {
		return nil, err
	}
	for p, id := range orphans {
		if id != int32(victim.ID) {
			delete(orphans, p)
		}
	}
	for len(orphans) > 0 {
		now, err := leaders()
		if ctx.Err() != nil {
			return waits, fmt.Errorf("%d partitions have no leader: %w", len(orphans), ctx.Err())
		}
		if err != nil {
			continue // The request went to the killed broker.
		}
		for p := range orphans {
			if id := now[p]; id >= 0 && id != int32(victim.ID) {
				waits = append(waits, time.Since(start).Seconds())
				delete(orphans, p)
			}
		}
	}
	return waits, nil
}
