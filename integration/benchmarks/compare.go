//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/retry"
)

// comparison is one turn of one product. Balsa and the products that it is compared with (its peers) are measured by
// the same code.
type comparison struct {
	*Run
	ctx     context.Context // ends with the turn
	product string
	// brokers provides the addresses and Kafka clients. It controls the processes only if the product is Balsa.
	brokers *harness.Cluster
	nodes   []process // in the order of the addresses
	isBalsa bool
	dataDir string // contains the data of all brokers of Balsa or Kafka

	topicConfig map[string]*string
	deleting    func() bool // if set, it reports whether the product still has files of deleted topics
	jvms        []*jvmGroup
	samples     []report.Figure
}

// A trial puts a load on a product and adds samples to the comparison.
type trial func(*comparison) error

// product is a column of a comparison. Its function runs a trial, and leaves nothing behind that needs the machine.
type product struct {
	name string
	run  func(trial) error
}

// alternate runs each trial on one product after the other, in several rounds, and records the medians. It continues
// after a failure, so that the other figures are not lost.
func (r *Run) alternate(products []product, trials ...trial) error {
	var samples []report.Figure
	var failures []error
	defer func() {
		for _, f := range report.Medians(samples) {
			r.record(f, nil)
		}
	}()
	rounds := r.rounds(report.Runs, 1)
	for round := range rounds {
		// Each change of the load makes a JVM compile again, so the later rounds need a part of the warm-up time.
		var reserved time.Duration
		if round < rounds-1 {
			reserved = r.warmUp / 4
		}
		r.warmUp -= reserved
		for _, t := range trials {
			for _, p := range products {
				progress("   round %d: %s", round+1, p.name)
				err := p.run(func(c *comparison) error {
					c.product, c.ctx = p.name, r.timeout(4*time.Minute+r.warmUp)
					defer func() { samples = append(samples, c.samples...) }()
					return t(c)
				})
				if r.ctx.Err() != nil || errors.Is(err, peers.ErrUnavailable) {
					return errors.Join(err, r.ctx.Err())
				}
				if err != nil {
					progress("FAIL %s: %v", p.name, err)
					failures = append(failures, fmt.Errorf("%s: %w", p.name, err))
				}
			}
		}
		r.warmUp += reserved
	}
	return errors.Join(failures...)
}

func (c *comparison) add(name, unit string, value float64) {
	c.addFigure(report.Figure{Name: name, Unit: unit, Value: value})
}

func (c *comparison) addFigure(f report.Figure) {
	f.Product = c.product
	c.samples = append(c.samples, f)
	progress("      %s: %s %s", f.Name, report.Quantity(f.Value, f.Unit), f.Note)
}

// balsaProduct starts a new cluster for each trial.
func (r *Run) balsaProduct(name string, o harness.Options) product {
	o.Nodes, o.Dir = max(o.Nodes, replicaCount), filepath.Join(r.dir, "cluster")
	o.Launcher = r.launcher
	return product{name, func(t trial) error {
		defer removeData(o.Dir)
		cluster, err := r.start(o)
		if err != nil {
			return err
		}
		defer cluster.Close()
		c := &comparison{Run: r, ctx: r.ctx, brokers: cluster, isBalsa: true, dataDir: o.Dir}
		for _, n := range cluster.Nodes {
			c.nodes = append(c.nodes, n)
		}
		return t(c)
	}}
}

func (r *Run) currentBalsa() product { return r.balsaProduct(report.Balsa, harness.Options{}) }

// removeData deletes a directory, and waits until the disk has done that work.
func removeData(dir string) {
	_ = os.RemoveAll(dir)
	syscall.Sync()
}

// comparePeer starts a peer for one trial.
func (r *Run) comparePeer(start func() (*peers.Cluster, error), t trial) error {
	progress("   starting the cluster (the first start downloads it)")
	cluster, err := start()
	if err != nil {
		return err
	}
	defer cluster.Close()
	return t(r.attach(cluster))
}

func (r *Run) attach(cluster *peers.Cluster) *comparison {
	r.result.Version = cluster.Version
	c := &comparison{Run: r, ctx: r.ctx, brokers: harness.Attach(cluster.Addrs(), make([]string, len(cluster.Nodes)))}
	for _, n := range cluster.Nodes {
		c.nodes = append(c.nodes, n)
	}
	return c
}

// awaitDeletion waits until the brokers have removed the replicas of all topics, and are idle.
func (c *comparison) awaitDeletion() error {
	defer c.settle(15 * time.Second)
	return harness.Until(c.ctx, 200*time.Millisecond, "wait for the deletion of topics", func() error {
		if c.deleting != nil && c.deleting() {
			return errors.New("their files remain")
		}
		return nil
	})
}

// settle waits until the brokers have finished the background work of the previous load, or until the limit.
func (c *comparison) settle(limit time.Duration) {
	const interval, idleCores = 300 * time.Millisecond, 0.2
	defer syscall.Sync()
	for start := time.Now(); time.Since(start) < limit; {
		before := cpuSeconds(c.nodes)
		if retry.Sleep(c.ctx, interval) != nil {
			return
		}
		if cpuSeconds(c.nodes)-before < idleCores*interval.Seconds() {
			return
		}
	}
	progress("      %s is still busy after %v", c.product, limit)
}
