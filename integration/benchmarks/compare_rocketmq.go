//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/retry"
)

const rocketMQName = "RocketMQ"

var rocketMQMessages = workload{
	write: "Send batches, 100 B", read: "Receive with a push consumer, 100 B", noun: "messages", size: 100,
}

var rocketMQSettings = []string{
	// By default, a busy broker refuses sends that have waited for 200 ms. Here they wait, as they do in Balsa.
	"brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=30000",
	// This restores the default, which the package peers changes for its tests of filters.
	"enablePropertyFilter=false",
	// The replicas stay connected while they are frozen.
	"haHousekeepingInterval=3600000",
	// The warm-up would fill the disk. Full log files expire at once, but are deleted only on request,
	// because there is no hour 24.
	"fileReservedTime=0", "deleteWhen=24", "diskMaxUsedSpaceRatio=95", "cleanResourceInterval=100",
}

func rocketMQTargets(ratio float64) []target {
	return []target{{rocketMQMessages.write, rocketMQName, ratio}, {rocketMQMessages.read, rocketMQName, ratio}}
}

// rocketMQ returns a section that measures Balsa and RocketMQ with RocketMQ's Java client.
func rocketMQ(section string, syncFlush bool) func(*Run) error {
	return func(r *Run) error {
		if !harness.Isolated() {
			return r.isolateRocketMQ(section)
		}
		if err := r.compareRocketMQ(syncFlush); err != nil || !syncFlush {
			return err
		}
		return r.judge(r.result.Figures, rocketMQTargets(2)...)
	}
}

// installRocketMQ installs RocketMQ and its client.
func installRocketMQ(ctx context.Context) error {
	if _, err := peers.InstallRocketMQ(ctx); err != nil {
		return err
	}
	_, err := peers.InstallRocketMQClient(ctx, peers.RocketMQVersion)
	return err
}

// isolateRocketMQ installs RocketMQ and its client, and runs the section again in a namespace, because they must not
// see the network.
func (r *Run) isolateRocketMQ(section string) error {
	if err := installRocketMQ(r.ctx); err != nil {
		return err
	}
	args := []string{"-short=" + strconv.FormatBool(r.short), "-within", r.warmUp.String(), "-baseline", r.baseline}
	return r.runIsolated(section, args, peers.ErrUnavailable)
}

func (r *Run) compareRocketMQ(syncFlush bool) error {
	client, err := r.startRocketMQClient()
	if err != nil {
		return err
	}
	defer client.close()
	progress("   starting RocketMQ")
	cluster, peer, err := r.rocketMQProduct(peers.RocketMQOptions{SyncFlush: syncFlush})
	if err != nil {
		return err
	}
	defer cluster.Close()

	// RocketMQ is first, so that its brokers and the client warm up at the same time.
	return r.alternate([]product{peer, r.balsaForRocketMQ(report.Balsa, "")}, func(c *comparison) error {
		if c.isBalsa {
			return c.driveRocketMQ(client, c.brokers.NameServers())
		}
		return c.driveRocketMQ(client, cluster.NameServer)
	})
}

// rocketMQProduct starts RocketMQ for all its turns. The caller must close the cluster.
func (r *Run) rocketMQProduct(o peers.RocketMQOptions) (*peers.Cluster, product, error) {
	o.JVM, o.Settings, o.Launcher = []string{peers.KeepCompilerThreads}, rocketMQSettings, r.launcher
	if r.short { // Small files let a trial run reach trimRocketMQ.
		o.Settings = append(o.Settings, "mappedFileSizeCommitLog=524288", "deleteCommitLogFilesInterval=0")
	}
	cluster, err := peers.StartRocketMQ(r.timeout(10*time.Minute), r.dir, o)
	if err != nil {
		return nil, product{}, err
	}

	// Idle brokers poll their logs, so they are frozen during Balsa's turns.
	return cluster, product{rocketMQName, func(t trial) error {
		c := r.attach(cluster)
		c.jvms = []*jvmGroup{{processes: c.nodes}}
		var errs []error
		for _, n := range cluster.Nodes {
			errs = append(errs, n.Resume())
		}
		errs = append(errs, t(c))
		for _, n := range cluster.Nodes {
			errs = append(errs, n.Pause())
		}
		syscall.Sync()
		return errors.Join(errs...)
	}}, nil
}

// balsaForRocketMQ is Balsa with ports for RocketMQ's clients. An empty binary selects the current build.
func (r *Run) balsaForRocketMQ(name, binary string) product {
	o := harness.Options{Binary: binary, RocketMQ: true, Set: []string{"default.replication.factor=3"}}
	return r.balsaProduct(name, o)
}

// driveRocketMQ measures one turn with RocketMQ's client.
func (c *comparison) driveRocketMQ(client *rocketMQClient, nameServers string) error {
	c.jvms = append(c.jvms, &jvmGroup{processes: []process{client}})
	if _, err := client.call(c.ctx, "connect", nameServers); err != nil {
		return err
	}
	defer func() { _, _ = client.call(c.ctx, "disconnect") }()

	// The first topic waits until the replicas have connected, which must not count as warm-up time.
	if _, err := client.call(c.ctx, "create", newTopicName()); err != nil {
		return err
	}
	return c.whenWarm(func() error { return c.sendAndReceive(client, rocketMQMessages) })
}

// sendAndReceive measures one pass through a new topic, and then frees its disk space.
func (c *comparison) sendAndReceive(client *rocketMQClient, w workload) error {
	topic := newTopicName()
	if _, err := client.call(c.ctx, "create", topic); err != nil {
		return err
	}
	err := c.runPass(w, func() (transfer, error) {
		const messageOverhead = 400
		limit := c.length(report.RunSeconds).Milliseconds()
		return client.call(c.ctx, "send", topic, w.size, limit, c.roomFor(w.size+messageOverhead))
	}, func() (transfer, error) {
		return c.reread(time.Time{}, func(limit time.Duration) (transfer, error) {
			return client.call(c.ctx, "consume", topic, limit.Milliseconds())
		})
	})
	if err != nil {
		return err
	}
	if c.isBalsa {
		return withTopics(func(c *topicComparison) error { return c.deleteTopics(topic) })(c)
	}
	return c.trimRocketMQ(client)
}

// trimRocketMQ deletes the full files of the commit log. A broker also has the current file and the next one.
func (c *comparison) trimRocketMQ(client *rocketMQClient) error {
	count := func() int {
		files, _ := filepath.Glob(filepath.Join(c.dir, "rocketmq-*", "commitlog", "*"))
		return len(files)
	}
	before := count()
	if before <= 2*len(c.nodes) {
		return nil
	}
	// A broker starts to clean up a minute after its start.
	err := harness.Until(c.timeout(90*time.Second), 500*time.Millisecond, "delete RocketMQ's log files", func() error {
		left := count()
		if left <= 2*len(c.nodes) {
			return nil
		}
		for _, addr := range c.brokers.Bootstrap() {
			if _, err := client.call(c.ctx, "trim", addr); err != nil {
				return err
			}
		}
		return fmt.Errorf("%d of %d are left", left, before)
	})
	if err != nil {
		return err
	}
	progress("      deleted %d log files", before-count())
	// The request applies to the next 20 clean-ups, which must not delete unread messages of the next pass.
	defer syscall.Sync()
	return retry.Sleep(c.ctx, 2*time.Second)
}
