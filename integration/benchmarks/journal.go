//go:build benchmarks

package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/internal/openloop"
)

// journal measures the latency of small batches to 1,000 partitions at a steady rate, first with the shared journal and
// then with every partition syncing its own file.
func journal(r *Run) error {
	for _, mode := range []struct {
		name, bytes string
		hasTargets  bool
	}{{"With the journal", "", true}, {"Without the journal", "0", false}} {
		if err := steady(r, mode.name, mode.bytes, mode.hasTargets); err != nil {
			return fmt.Errorf("%s: %w", mode.name, err)
		}
	}
	return nil
}

func steady(r *Run, name, bytes string, hasTargets bool) error {
	var settings []string
	if bytes != "" { // even the default value would disable the journal's growth
		settings = []string{"balsa.journal.bytes=" + bytes}
	}
	c, err := r.cluster(3, "journal"+bytes, settings...)
	if err != nil {
		return err
	}
	defer c.Close()
	const partitions = 1000
	if err := c.CreateTopic(r.timeout(60*time.Second), "small", partitions, 3, nil); err != nil {
		return err
	}
	// Each record is a batch of its own: the next record for the same partition comes much later.
	cl, err := c.Client(kgo.DefaultProduceTopic("small"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(50_000))
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, rate := range []int{500, 2000, 5000} {
		seconds := r.rounds(20, 6)
		if _, _, err := produceAtRate(r.timeout(time.Minute), cl, rate, 3, partitions); err != nil { // warm-up
			return err
		}
		before := cpuSeconds(c.Nodes)
		times, took, err := produceAtRate(r.timeout(2*time.Minute), cl, rate, seconds, partitions)
		if err != nil {
			return err
		}
		used := cpuSeconds(c.Nodes) - before
		of := name + ", " + report.Quantity(float64(rate), "batches/s") + ": "
		p99 := percentile(times, 0.99)
		if hasTargets && rate == 2000 {
			r.atMost(of+"latency, 99th percentile", "ms", p99, 25, nil)
		} else {
			r.info(of+"latency, 99th percentile", "ms", p99, nil)
		}
		r.info(of+"latency, median", "ms", median(times), nil)
		r.info(of+"CPU", "cores", used/took.Seconds(), nil)
		achieved := float64(len(times)) / took.Seconds()
		if hasTargets && rate == 5000 {
			r.atLeast(of+"achieved rate", "batches/s", achieved, 0.97*float64(rate), nil)
		} else {
			r.info(of+"achieved rate", "batches/s", achieved, nil)
		}
	}
	return nil
}

// produceAtRate sends rate records of 1,000 bytes per second. It returns the milliseconds from the time each record was
// due until its acknowledgement, and the duration of the whole load.
func produceAtRate(ctx context.Context, cl *kgo.Client, rate, seconds, partitions int) (times []float64, took time.Duration, err error) {
	var mu sync.Mutex
	value := make([]byte, 1000)
	start := time.Now()
	openloop.Each(ctx, start, float64(rate), 0, func(i int64, due time.Time) bool {
		if i == int64(rate*seconds) {
			return false
		}
		cl.Produce(ctx, &kgo.Record{Partition: int32(i) % int32(partitions), Value: value}, func(_ *kgo.Record, perr error) {
			mu.Lock()
			defer mu.Unlock()
			times = append(times, float64(time.Since(due))/1e6)
			if perr != nil && err == nil {
				err = perr
			}
		})
		return true
	})
	if ferr := cl.Flush(ctx); ferr != nil {
		return nil, 0, ferr
	}
	mu.Lock()
	defer mu.Unlock()
	return times, time.Since(start), err
}
