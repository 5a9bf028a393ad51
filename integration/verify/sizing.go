//go:build verify

package main

import (
	"fmt"
	"slices"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/verify/report"
	"github.com/balsa-broker/balsa/internal/retry"
)

// sizing measures what idle replicas and idle queues cost. Most of its time is spent waiting until the brokers have
// returned the memory used during creation, so the two clusters run at the same time.
func sizing(r *Run) error {
	partitions, queues := r.rounds(2000, 40), r.rounds(1000, 20)
	topicCluster, err := r.cluster(3, "topics")
	if err != nil {
		return err
	}
	defer topicCluster.Close()
	queueCluster, err := r.cluster(3, "queues")
	if err != nil {
		return err
	}
	defer queueCluster.Close()
	emptyMiB, emptyDisk := rssMiB(topicCluster.Nodes...)/3, dirSize(topicCluster.Nodes[0].Dir)
	r.info("Memory of an empty broker", "MiB", emptyMiB, nil)

	var g errgroup.Group
	g.Go(func() error { return topicCluster.CreateTopic(r.ctx, "idle", int32(partitions), 3, nil) })
	g.Go(func() error {
		return withChannel(r.ctx, queueCluster.Bootstrap()[0], func(ch *rabbit.Channel) error {
			for i := range queues {
				if err := declareQueue(ch, fmt.Sprint("idle-", i)); err != nil {
					return err
				}
			}
			return nil
		})
	})
	if err := g.Wait(); err != nil {
		return err
	}
	seconds := r.rounds(150, 2)
	progress("   the brokers now stay idle for %d s", seconds)
	cores, err := r.idleCores(time.Duration(seconds)*time.Second, topicCluster, queueCluster)
	if err != nil {
		return err
	}
	kibEach := func(c *harness.Cluster, replicas int) (each []float64) {
		for _, n := range c.Nodes {
			each = append(each, (rssMiB(n)-emptyMiB)*1024/float64(replicas))
		}
		return each
	}
	perReplica, perQueue := kibEach(topicCluster, partitions), kibEach(queueCluster, queues)
	r.atMost("Memory per idle partition replica", "KiB", slices.Max(perReplica), 100, perReplica)
	r.info("Memory per idle queue replica", "KiB", slices.Max(perQueue), perQueue)
	r.info("Disk space per empty replica", "KiB", float64(dirSize(topicCluster.Nodes[0].Dir)-emptyDisk)/1024/float64(partitions), nil)
	r.atMost("CPU of three brokers with "+report.Quantity(float64(partitions), "idle partitions"), "cores", cores[0], 0.3, nil)
	r.info("CPU of three brokers with "+report.Quantity(float64(queues), "idle queues"), "cores", cores[1], nil)
	return nil
}

// idleCores returns how many cores each cluster uses during d. It first lets the work caused by new topics finish.
func (r *Run) idleCores(d time.Duration, clusters ...*harness.Cluster) ([]float64, error) {
	if err := retry.Sleep(r.ctx, min(d, 10*time.Second)); err != nil {
		return nil, err
	}
	cores := make([]float64, len(clusters))
	for i, c := range clusters {
		cores[i] = cpuSeconds(c.Nodes)
	}
	err := retry.Sleep(r.ctx, d)
	for i, c := range clusters {
		cores[i] = (cpuSeconds(c.Nodes) - cores[i]) / d.Seconds()
	}
	return cores, err
}
