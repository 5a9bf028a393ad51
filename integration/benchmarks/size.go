//go:build benchmarks

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
)

// fill produces the given total number of bytes, round robin over the partitions. The argument batch is the approximate
// size of each uncompressed batch.
func fill(ctx context.Context, c *harness.Cluster, topic string, partitions int, total, batch int) error {
	cl, err := c.Client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchMaxBytes(int32(batch+1024)), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(64))
	if err != nil {
		return err
	}
	defer cl.Close()
	value := bytes.Repeat([]byte("0123456789abcdef"), (batch-200)/16)
	var mu sync.Mutex
	var first error
	for i := 0; i*batch < total; i++ {
		cl.Produce(ctx, &kgo.Record{Partition: int32(i % partitions), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				mu.Lock()
				if first == nil {
					first = err
				}
				mu.Unlock()
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	return first
}

func manyPartitions(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	start := time.Now()
	if err := c.CreateTopic(r.timeout(60*time.Second), "many", 1000, 3, nil); err != nil {
		return err
	}
	r.atMost("Time to create the topic", "s", time.Since(start).Seconds(), 5, nil)
	cores, err := r.idleCores(time.Duration(r.rounds(30, 10))*time.Second, c)
	if err != nil {
		return err
	}
	r.atMost("CPU while idle", "cores", cores[0], 0.2, nil)
	var disk []float64
	for _, n := range c.Nodes {
		disk = append(disk, float64(dirSize(n.Dir))/(1<<20))
	}
	r.atMost("Disk space of one broker", "MiB", percentile(disk, 1), 200, disk)
	return nil
}

func diskBytes(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(30*time.Second), "bytes", 4, 3, nil); err != nil {
		return err
	}
	total := r.rounds(1<<30, 1<<28)
	sum := func() (w float64) {
		for _, n := range c.Nodes {
			w += ioBytes(n, "write_bytes")
		}
		return w
	}
	before := sum()
	if err := fill(r.timeout(5*time.Minute), c, "bytes", 4, total, 256<<10); err != nil {
		return err
	}
	r.atMost("Bytes written per replica, relative to the bytes produced", "%", 100*(sum()-before)/float64(total)/3, 105, nil)
	return nil
}

func memory(r *Run) error {
	c, err := r.cluster(1, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(30*time.Second), "memory", 4, 1, nil); err != nil {
		return err
	}
	write := func(gib int) error { return fill(r.timeout(30*time.Minute), c, "memory", 4, gib<<30, 64<<10) }
	// Memory is averaged while another GiB is written, because a single sample depends on the last garbage collection.
	during := func() (float64, error) {
		done := make(chan error, 1)
		go func() { done <- write(1) }()
		sum, n := 0.0, 0.0
		for {
			select {
			case err := <-done:
				return sum / max(n, 1), err
			case <-time.After(20 * time.Millisecond):
				sum, n = sum+rssMiB(c.Nodes[0]), n+1
			}
		}
	}
	if err := write(1); err != nil {
		return err
	}
	one, err := during()
	if err != nil {
		return err
	}
	gib := r.rounds(20, 4)
	if err := write(gib - 2); err != nil {
		return err
	}
	all, err := during()
	if err != nil {
		return err
	}
	r.atMost(fmt.Sprintf("Memory after %d GiB", gib), "MiB", all, 512, nil)
	r.atMost(fmt.Sprintf("Memory after %d GiB, relative to 1 GiB", gib), "%", 100*all/one, 110, nil)
	return nil
}

func restart(r *Run) error {
	c, err := r.cluster(1, "cluster", "num.partitions=1")
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(60*time.Second), "restart", 1000, 1, nil); err != nil {
		return err
	}
	total := r.rounds(10<<30, 1<<30)
	if err := fill(r.timeout(20*time.Minute), c, "restart", 1000, total, 64<<10); err != nil {
		return err
	}
	n := c.Nodes[0]
	again := func(kind string, stop func() error) error {
		if err := stop(); err != nil {
			return err
		}
		start := time.Now()
		if err := c.Start(r.timeout(2 * time.Minute)); err != nil {
			return err
		}
		took := time.Since(start).Seconds()
		read := ioBytes(n, "rchar")
		if kind == "a clean stop" {
			r.atMost("Share of the log that is read after a clean stop", "%", 100*read/float64(total), 1, nil)
		} else {
			r.atMost("Share of the log that is read after kill -9", "%", 100*read/float64(total), 10, nil)
		}
		r.info("Time until ready after "+kind, "s", took, nil)
		return nil
	}
	if err := again("a clean stop", n.Stop); err != nil {
		return err
	}
	if err := fill(r.timeout(5*time.Minute), c, "restart", 1000, 64<<20, 64<<10); err != nil {
		return err
	}
	if err := again("kill -9", n.Kill); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(r.dir, "cluster"))
}
