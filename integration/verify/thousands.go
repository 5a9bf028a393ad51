//go:build verify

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

// cpu is user and system time of all brokers, in seconds.
func cpu(c *harness.Cluster) (sum float64) {
	for _, n := range c.Nodes {
		sum += n.CPUSeconds()
	}
	return sum
}

// idle is what the brokers take of the processors together while nothing is asked of them.
func idle(c *harness.Cluster, d time.Duration) float64 {
	time.Sleep(10 * time.Second) // what a new topic causes is over
	before := cpu(c)
	time.Sleep(d)
	return (cpu(c) - before) / d.Seconds()
}

// thousands walks through the life of a topic with 3,000 partitions.
func thousands(r *Run) error {
	const partitions = 3000
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	empty := rssMiB(c.Nodes[0])
	start := time.Now()
	if err := c.CreateTopic(r.timeout(2*time.Minute), "thousands", partitions, 3, nil); err != nil {
		return err
	}
	r.most("3,000 partitions with RF 3 created", "s", time.Since(start).Seconds(), 15, nil)
	r.most("idle, three brokers together", "cores", idle(c, time.Duration(r.rounds(30, 10))*time.Second), 0.35, nil)
	var each []float64
	for _, n := range c.Nodes {
		each = append(each, (rssMiB(n)-empty)*1024/partitions)
	}
	r.info("resident memory for each partition, one broker", "KiB", percentile(each, 1), each)

	cl, err := c.Client(kgo.DefaultProduceTopic("thousands"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(100_000))
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := lightly(r, c, cl, "", partitions, nil); err != nil {
		return err
	}
	victim := c.Nodes[1]
	if err := lightly(r, c, cl, ", a broker killed", partitions, func() error {
		waits, err := successors(r.timeout(time.Minute), cl, victim, "thousands")
		r.most(fmt.Sprintf("leaders found for the %d partitions of a killed broker, 99th percentile", len(waits)), "s", percentile(waits, 0.99), 3, waits)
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
	r.most("the killed broker started again until ready", "s", time.Since(start).Seconds(), 10, nil)
	if err := c.WaitWhole(r.timeout(2*time.Minute), "thousands", partitions); err != nil {
		return err
	}
	r.info("the same until every replica is in sync", "s", time.Since(start).Seconds(), nil)
	start = time.Now()
	if _, err := kadm.NewClient(cl).DeleteTopic(r.timeout(2*time.Minute), "thousands"); err != nil {
		return err
	}
	r.info("the topic deleted", "s", time.Since(start).Seconds(), nil)
	return nil
}

// lightly gives each partition one batch a second, and in the middle of that does what meanwhile says.
func lightly(r *Run, c *harness.Cluster, cl *kgo.Client, what string, partitions int, meanwhile func() error) error {
	if _, _, err := pace(r.timeout(time.Minute), cl, partitions, 2, partitions); err != nil { // warm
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
	before := cpu(c)
	times, took, err := pace(r.timeout(2*time.Minute), cl, partitions, seconds, partitions)
	used := cpu(c) - before
	if err := errors.Join(err, <-done); err != nil {
		return err
	}
	of := "one batch a second each" + what + ": "
	r.info(of+"ack, median", "ms", percentile(times, 0.5), nil)
	r.info(of+"ack, p99", "ms", percentile(times, 0.99), nil)
	r.info(of+"ack, worst", "ms", percentile(times, 1), nil)
	if meanwhile == nil {
		r.info(of+"CPU, three brokers together", "cores", used/took.Seconds(), nil)
	}
	return nil
}

// successors kills a broker and returns for each partition that it led after how many seconds the others name another leader.
func successors(ctx context.Context, cl *kgo.Client, victim *harness.Node, topic string) (waits []float64, err error) {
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
			continue // the client asked the dead one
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
