//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

const (
	grpcSendLatency     = "Send, median latency at 200 messages/s"
	grpcDeliveryLatency = "From send to delivery, median latency at 200 messages/s"
)

var grpcSizes = []int{100, 4096}

func grpcPerCPUSecond(size int) string {
	return fmt.Sprintf("Messages of %d B sent, received and acknowledged for each second of broker CPU time", size)
}

// compareGRPC measures Balsa and RocketMQ's proxy with the same client. Both have three brokers, and sync to disk.
func compareGRPC(r *Run) error {
	if !harness.Isolated() {
		if _, err := peers.InstallRocketMQProxy(r.ctx); err != nil {
			return err
		}
		return r.isolateRocketMQ("rocketmq-grpc")
	}

	progress("   starting RocketMQ")
	cluster, peer, err := r.rocketMQProduct(peers.RocketMQOptions{SyncFlush: true, Proxy: true})
	if err != nil {
		return err
	}
	defer cluster.Close()
	o := harness.Options{RocketMQ: true, GRPC: true, Set: []string{"default.replication.factor=3", profiling}}
	err = r.alternate([]product{peer, r.balsaProduct(report.Balsa, o)}, func(c *comparison) error {
		if c.isBalsa {
			return c.driveGRPC(c.brokers.Nodes[0].GatewayAddr, c.brokers.GRPCEndpoints())
		}
		return c.driveGRPC(cluster.Nodes[0].Addr, cluster.Proxy)
	})

	targets := []target{{grpcSendLatency, rocketMQName, 1}, {grpcDeliveryLatency, rocketMQName, 1}}
	for _, size := range grpcSizes {
		targets = append(targets, target{grpcPerCPUSecond(size), rocketMQName, 2})
	}
	return errors.Join(err, r.judge(r.result.Figures, targets...))
}

// driveGRPC measures one turn.
func (c *comparison) driveGRPC(broker, endpoints string) error {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	load, err := startGRPCLoad(ctx, broker, endpoints)
	if err != nil {
		return err
	}

	return c.whenWarm(func() error {
		for _, size := range grpcSizes {
			stop := c.observe()
			pass, err := load.run(ctx, grpcShape{senders: 64, size: size}, c.length(8))
			if err != nil {
				return err
			}
			count := float64(len(pass.sends))
			c.add(grpcPerCPUSecond(size), "per second", count/stop())
			c.add(fmt.Sprintf("Messages of %d B sent, received and acknowledged", size), "/s", count/pass.seconds)
		}

		pass, err := load.run(ctx, grpcShape{senders: 1, size: 100, interval: 5 * time.Millisecond}, c.length(4))
		if err == nil {
			c.add(grpcSendLatency, "ms", percentile(pass.sends, 0.5))
			c.add(grpcDeliveryLatency, "ms", percentile(pass.deliveries, 0.5))
			c.add("From send to delivery, 99th percentile at 200 messages/s", "ms", percentile(pass.deliveries, 0.99))
		}
		return err
	})
}

// waitingConsumers lets consumers wait at one broker, ten on each connection, and then gives each a message.
func waitingConsumers(r *Run) error {
	const limitMiB, groups, topic = 1024, 100, "waited-for"
	c, err := harness.New(harness.Options{
		Nodes: 1, Dir: filepath.Join(r.dir, "cluster"), RocketMQ: true, GRPC: true,
		Set: []string{profiling},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	node := c.Nodes[0]
	if !node.Confine(limitMiB << 20) {
		progress("   the broker has no control group, and runs with --memory-limit")
	}
	if err := c.Start(r.timeout(time.Minute)); err != nil {
		return err
	}
	if err := createGRPCTopic(r.ctx, node.GatewayAddr, topic); err != nil {
		return err
	}

	// Each consumer sends its settings, as real clients do, and waits until it has a message.
	count := max(r.sized(10_000), groups)
	consumers, ctx := errgroup.WithContext(r.timeout(5 * time.Minute))
	var started atomic.Int64
	var connection *rocketmqtest.GRPC
	for i := range count {
		if i%10 == 0 {
			connection = rocketmqtest.DialGRPC(node.GRPCAddr)
		}
		client := new(*connection)
		client.ID = fmt.Sprint("consumer", i)
		consumers.Go(func() error { return receiveOne(ctx, client, fmt.Sprint("group", i%groups), topic, &started) })
		time.Sleep(time.Millisecond)
	}
	err = harness.Until(ctx, 100*time.Millisecond, "wait for the consumers", func() error {
		if n := int(started.Load()); n < count {
			return fmt.Errorf("%d of %d have started", n, count)
		}
		return nil
	})
	if err != nil {
		return errors.Join(err, consumers.Wait())
	}
	cores, err := r.idleCores(time.Duration(r.rounds(30, 1))*time.Second, c)
	if err != nil {
		return err
	}
	r.info(fmt.Sprintf("CPU use with %d waiting consumers", count), "cores", cores[0], nil)

	producer, began := rocketmqtest.DialGRPC(node.GRPCAddr), time.Now()
	defer producer.Close()
	for range count / groups {
		if _, err := producer.Send(ctx, rocketmqtest.Message(topic, "body")); err != nil {
			return err
		}
	}
	if err := consumers.Wait(); err != nil {
		return err
	}
	r.info("Time until each consumer has a message", "s", time.Since(began).Seconds(), nil)
	peak, err := node.PeakResidentBytes()
	r.atMost("Peak resident memory of the broker", "MiB", float64(peak>>20), limitMiB, nil)
	return err
}

// receiveOne runs a consumer until it has one message.
func receiveOne(ctx context.Context, client *rocketmqtest.GRPC, group, topic string, started *atomic.Int64) error {
	if err := startGRPCConsumer(ctx, client, group); err != nil {
		return err
	}
	started.Add(1)

	request := rocketmqtest.ReceiveRequest(group, topic, time.Hour, 20*time.Second)
	request.BatchSize = 1
	for {
		if messages, err := client.Receive(ctx, request); err != nil || len(messages) > 0 {
			return err
		}
	}
}
