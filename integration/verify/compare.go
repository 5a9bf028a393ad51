//go:build verify

package main

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/integration/verify/report"
)

// The rates of the two light loads, in messages per second.
const (
	latencyRate  = 500
	failoverRate = 200
)

// comparison measures one product. Balsa and the products that it is compared with (its peers) are measured by the same
// code.
type comparison struct {
	*Run
	// brokers provides the addresses and Kafka clients. It controls the processes only if the product is Balsa.
	brokers *harness.Cluster
	nodes   []process // in the order of the addresses
	isBalsa bool      // targets apply only to Balsa
}

func (r *Run) compareBalsa(measure func(*comparison) error) error {
	cluster, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer cluster.Close()
	c := &comparison{Run: r, brokers: cluster, isBalsa: true}
	for _, n := range cluster.Nodes {
		c.nodes = append(c.nodes, n)
	}
	return measure(c)
}

func (r *Run) comparePeer(start func() (*peers.Cluster, error), measure func(*comparison) error) error {
	progress("   starting the cluster (the first start downloads it)")
	cluster, err := start()
	if err != nil {
		return err
	}
	defer cluster.Close()
	r.result.Version = cluster.Version
	c := &comparison{Run: r, brokers: harness.Attach(cluster.Addrs(), make([]string, len(cluster.Nodes)))}
	for _, n := range cluster.Nodes {
		c.nodes = append(c.nodes, n)
	}
	return measure(c)
}

// rate records the median of the samples. It attaches the target only if the target is positive and the product is
// Balsa.
func (c *comparison) rate(name, unit string, samples []float64, target float64) {
	f := report.Figure{Name: name, Unit: unit, Value: median(samples)}
	if c.isBalsa && target > 0 {
		f.AtLeast = &target
	}
	c.record(f, samples)
}

// workload is a message size in the throughput runs, with Balsa's targets in messages per second.
type workload struct {
	name                    string
	size, count             int
	writeTarget, readTarget float64
}

// pass is the result of writing a number of messages and then reading them.
type pass struct {
	writeRate, readRate float64
	cpuSeconds          float64 // of the brokers, while writing
	rssMiB              float64 // of the brokers, after writing
}

// runPass calls the functions write and read, which both return messages per second. Between the calls it flushes the
// page cache to disk, so that a product that does not sync is not slowed down later by its own writeback.
func (c *comparison) runPass(write, read func() (float64, error)) (p pass, err error) {
	before := cpuSeconds(c.nodes)
	if p.writeRate, err = write(); err != nil {
		return p, err
	}
	p.cpuSeconds, p.rssMiB = cpuSeconds(c.nodes)-before, rssMiB(c.nodes...)
	syscall.Sync()
	p.readRate, err = read()
	return p, err
}

// throughput warms the brokers up with smaller passes, and then measures each workload three times. CPU time is
// reported for the last workload.
func (c *comparison) throughput(write, read, noun string, warmUp time.Duration, workloads []workload,
	run func(size, count int) (pass, error),
) error {
	progress("   warming up")
	for start := time.Now(); !c.short && time.Since(start) < warmUp; {
		for _, w := range workloads {
			if _, err := run(w.size, w.count/4); err != nil {
				return fmt.Errorf("warm-up: %w", err)
			}
		}
	}
	var cpu, memory []float64
	for _, w := range workloads {
		var writes, reads []float64
		cpu = nil
		count := c.rounds(w.count, w.count/100)
		for range c.rounds(3, 1) {
			p, err := run(w.size, count)
			if err != nil {
				return err
			}
			writes, reads = append(writes, p.writeRate), append(reads, p.readRate)
			cpu, memory = append(cpu, p.cpuSeconds*1e6/float64(count)), append(memory, p.rssMiB)
		}
		c.rate(write+", "+w.name, noun+"/s", writes, w.writeTarget)
		c.rate(read+", "+w.name, noun+"/s", reads, w.readTarget)
	}
	c.info(fmt.Sprintf("CPU time to store a million %s of %s", noun, workloads[len(workloads)-1].name), "s", median(cpu), cpu)
	c.info("Memory of the three brokers under load", "MiB", percentile(memory, 1), memory)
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
	c.info("Write pause after kill -9 of the leader", "ms", percentile(latencies, 1), nil)
	return nil
}
