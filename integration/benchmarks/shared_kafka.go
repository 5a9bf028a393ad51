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
	o := peers.KafkaOptions{Dir: k.dir, Nodes: 3, Settings: settings}
	k.cluster, err = peers.NewKafka(r.timeout(10*time.Minute), o)
	return err
}

func (k *sharedKafka) close() {
	if k.cluster != nil {
		k.cluster.Close()
	}
	if k.dir != "" {
		removeData(k.dir)
	}
	*k = sharedKafka{}
}

// kafkaProduct is the shared cluster, with the given settings for its topics.
func (r *Run) kafkaProduct(name string, topicConfig map[string]*string) product {
	k := r.kafka
	return product{name, func(t trial) error {
		if k.cluster == nil {
			if err := k.start(r); err != nil {
				k.close()
				return err
			}
		}
		c := r.attach(k.cluster.Cluster)
		c.topicConfig, c.jvms = topicConfig, []*jvmGroup{{processes: c.nodes}}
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
	c.ctx = c.timeout(8 * time.Minute)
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
	c.settle(4 * time.Minute)
	if c.deleting() {
		return errors.New("the files of deleted topics remain")
	}
	return nil
}

func (r *Run) balsaAndKafka() []product {
	return []product{r.currentBalsa(), r.kafkaProduct(kafkaName, nil)}
}

func (r *Run) kafkaWithFlush() product {
	return r.kafkaProduct("Kafka with flush", map[string]*string{"flush.messages": new("1")})
}
