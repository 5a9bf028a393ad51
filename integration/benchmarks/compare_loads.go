//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"syscall"
	"time"
)

// The rates of the two light loads, in messages per second.
const (
	latencyRate  = 500
	failoverRate = 200
)

// Names of figures that have targets.
const (
	writePause   = "Write pause after kill -9 of the leader"
	bytesWritten = "Bytes written per replica, relative to the payload"
)

// workload is a number of messages that are written and then read.
type workload struct {
	name        string
	size, count int
	withCosts   bool // CPU time, memory and written bytes are reported too
}

// passNames has a protocol's terms for writing, for reading, and for what is written.
type passNames struct{ write, read, noun string }

// runPass calls the functions write and read, which both return messages per second. Between the calls it flushes the
// page cache to disk, so that a product that does not sync is not slowed down later by its own writeback.
func (c *comparison) runPass(names passNames, w workload, write, read func() (float64, error)) error {
	written, stop := writtenBytes(c.nodes), c.observe()
	writeRate, err := write()
	if err != nil {
		return err
	}
	cpu, memory := stop(), rssMiB(c.nodes...)
	syscall.Sync()
	stop = c.observe()
	readRate, err := read()
	if err != nil {
		return err
	}
	stop()
	c.add(names.write+", "+w.name, names.noun+"/s", writeRate)
	c.add(names.read+", "+w.name, names.noun+"/s", readRate)
	if w.withCosts {
		c.add(fmt.Sprintf("CPU time to store a million %s of %s", names.noun, w.name), "s", cpu*1e6/float64(w.count))
		c.add("Memory of the three brokers under load", "MiB", memory)
		c.add(bytesWritten, "%", 100*(writtenBytes(c.nodes)-written)/float64(len(c.nodes)*w.count*w.size))
	}
	return nil
}

// throughput measures a pass of each workload. A smaller pass first grows the buffers of a new cluster.
func (c *comparison) throughput(pass func(workload) error, workloads ...workload) error {
	for _, w := range workloads {
		w.count = c.rounds(w.count, w.count/100)
		if len(c.jvms) == 0 {
			kept := len(c.samples)
			err := pass(workload{name: "warm-up", size: w.size, count: w.count / 4})
			c.samples = c.samples[:kept]
			if err != nil {
				return err
			}
		}
		if err := c.whenWarm(func() error { return pass(w) }); err != nil {
			return err
		}
	}
	return nil
}

// failover starts a light load and kills a node one second later. The function load returns the latency of each message
// in milliseconds. The longest latency is the pause that a client sees.
func (c *comparison) failover(victim int, load func(seconds int) ([]float64, error)) error {
	killed := make(chan error, 1)
	time.AfterFunc(time.Second, func() { killed <- c.nodes[victim].Kill() })
	latencies, err := load(3)
	if err := errors.Join(err, <-killed); err != nil {
		return fmt.Errorf("failover: %w", err)
	}
	c.add(writePause, "ms", percentile(latencies, 1))
	return nil
}

// length returns the duration of a load, which is a tenth with -short.
func (r *Run) length(seconds int) time.Duration {
	return time.Duration(seconds*r.rounds(1000, 100)) * time.Millisecond
}
