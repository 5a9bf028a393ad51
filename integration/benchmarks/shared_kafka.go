//go:build benchmarks

package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

const kafkaName = "Kafka"

// sharedKafka is a cluster that consecutive sections share, so that its JVMs stay warm. It has no topics while another
// product is measured. Freezing it instead would expire its sessions and move its leaders.
type sharedKafka struct {
	cluster *peers.Kafka // nil until the first trial
	dir     string
	spares  int // the number of brokers that the next trial needs beyond the first three
}

func (k *sharedKafka) start(r *Run) (err error) {
	progress("   starting Kafka (the first start downloads it)")
	if k.dir, err = os.MkdirTemp(r.options.dir, "balsa-verify-"); err != nil {
		return err
	}
	settings := []string{
		"min.insync.replicas=2",
		// By default, a topic's files are deleted a minute later, which would fill the disk and disturb the next trial.
		"log.segment.delete.delay.ms=200", "log.initial.task.delay.ms=1000",
		// On a busy machine, a broker would otherwise exit before the controllers have started.
		"initial.broker.registration.timeout.ms=600000",
	}
	if r.emulated() {
		// Over a distance, the fixed default sizes of the socket buffers would limit replication.
		settings = append(settings,
			"socket.send.buffer.bytes=-1", "socket.receive.buffer.bytes=-1", "replica.socket.receive.buffer.bytes=-1")
	}
	o := peers.KafkaOptions{Dir: k.dir, Nodes: replicaCount, Settings: settings, Launcher: r.launcher}
	k.cluster, err = peers.NewKafka(r.timeout(10*time.Minute), o)
	return err
}

// provide starts the brokers that are missing.
func (k *sharedKafka) provide(r *Run) error {
	if k.cluster == nil {
		if err := k.start(r); err != nil {
			return err
		}
	}
	return k.cluster.AddBrokers(r.timeout(3*time.Minute), replicaCount+k.spares-len(k.cluster.Nodes))
}

func (k *sharedKafka) close() {
	if k.cluster != nil {
		k.cluster.Close()
	}
	if k.dir != "" {
		removeData(k.dir)
	}
	k.cluster, k.dir = nil, ""
}

// kafkaProduct is the shared cluster, with the given settings for its topics.
func (r *Run) kafkaProduct(name string, topicConfig map[string]*string) product {
	k := r.kafka
	return product{name, func(t trial) error {
		if err := k.provide(r); err != nil {
			k.close()
			return err
		}
		c := r.attach(k.cluster.Cluster)
		c.topicConfig, c.jvms = topicConfig, []*jvmGroup{{processes: c.nodes}}
		c.dataDir = k.dir
		c.deleting = func() bool {
			replicas, _ := filepath.Glob(filepath.Join(k.dir, "*", topicPrefix+"*"))
			return len(replicas) > 0
		}
		failure := t(c)
		err := k.reset(c)
		if err != nil {
			k.close() // The next trial starts a new cluster.
		}
		return errors.Join(failure, err)
	}}
}

// reset restarts the brokers that a trial has killed, deletes all topics, and waits until the cluster is idle.
func (k *sharedKafka) reset(c *comparison) error {
	c.ctx = c.timeout(3 * time.Minute)
	if err := k.cluster.Revive(c.ctx); err != nil {
		return err
	}
	client, err := c.brokers.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(60_000)
	err = harness.Until(c.ctx, time.Second, "delete Kafka's topics", func() error {
		topics, err := admin.ListTopics(c.ctx)
		if err != nil || len(topics) == 0 {
			return err
		}
		deleted, err := admin.DeleteTopics(c.ctx, topics.Names()...)
		return cmp.Or(err, deleted.Error())
	})
	if err != nil {
		return err
	}
	return c.awaitDeletion()
}

func (r *Run) balsaAndKafka() []product {
	return []product{r.currentBalsa(), r.kafkaProduct(kafkaName, nil)}
}

func (r *Run) kafkaWithFlush() product {
	return r.kafkaProduct("Kafka with flush", map[string]*string{"flush.messages": new("1")})
}
