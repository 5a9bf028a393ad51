//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/bystander"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

// This file has the products and the mixes of troubles of the sections of bystanders. bystanders_turn.go measures them.

// comparedMiB is the memory of Balsa and RabbitMQ in the comparisons, and the initial heap of Kafka.
const comparedMiB = 1024

// combinations are the troubles that also run together. A product gets those of each list that apply to it.
var combinations = []string{
	"dead-queues,strict-topic,paused-amqp,paused-kafka,paused-subscribers,idle-connections",
	"dead-queue,no-majority,closed-window,idle-stream-readers",
	"flood-large,zstd-12,abandoned-messages,unacknowledged",
}

// A troubledProduct starts a new cluster with its files in dir.
type troubledProduct struct {
	name  string
	start func(dir string) (*troubledCluster, error)
}

// A troubledCluster is a running product.
type troubledCluster struct {
	*bystander.Product
	jvms  []process // the brokers, if they need a warm-up
	close func()
}

func bystandersOfBalsa(r *Run) error {
	mixes, err := r.mixes(func(*bystander.Trouble) bool { return true })
	if err != nil {
		return err
	}

	// Only Balsa has the other outages.
	for _, mix := range slices.Clone(mixes) {
		if len(mix.Troubles) != 1 || mix.Troubles[0].Name != "dead-queue" {
			continue
		}
		for _, outage := range bystander.Outages {
			if outage != mix.Outage {
				mixes = append(mixes, bystander.Mix{Troubles: mix.Troubles, Outage: outage})
			}
		}
	}
	spareBinary := ""
	if slices.ContainsFunc(mixes, func(m bystander.Mix) bool { return m.Outage == bystander.HungDisk }) {
		if spareBinary, err = harness.BuildFaulty(r.dir); err != nil {
			return err
		}
	}
	return r.measureBystanders(r.troubledBalsa(bystander.Protocols, cmp.Or(r.size, 256), spareBinary), mixes)
}

func bystandersOfKafka(r *Run) error {
	r.warmUp *= 2 // No earlier section has warmed this cluster up.
	return r.compareBystanders([]bystander.Protocol{bystander.Kafka}, r.troubledKafka)
}

func bystandersOfRabbitMQ(r *Run) error {
	return r.compareBystanders([]bystander.Protocol{bystander.AMQP, bystander.AMQP10}, r.troubledRabbitMQ)
}

// compareBystanders puts the same load on a peer and on Balsa, with only the protocols of the peer.
func (r *Run) compareBystanders(protocols []bystander.Protocol, peer func(bystander.Product) troubledProduct) error {
	mixes, err := r.mixes(func(t *bystander.Trouble) bool { return t.AppliesToPeer(protocols) })
	if err != nil {
		return err
	}
	mib := cmp.Or(r.size, comparedMiB)

	err = r.measureBystanders(peer(bystander.Product{Protocols: protocols, MemoryBytes: mib << 20}), mixes)
	if errors.Is(err, peers.ErrUnavailable) || r.ctx.Err() != nil {
		return err
	}
	return errors.Join(err, r.measureBystanders(r.troubledBalsa(protocols, mib, ""), mixes))
}

// mixes returns the mixes that -troubles selects, without the troubles that do not apply. The first mix is empty, and
// so shows the noise of the measurement.
func (r *Run) mixes(applies func(*bystander.Trouble) bool) ([]bystander.Mix, error) {
	var lists []string
	if r.troubles == "" {
		for _, t := range bystander.Troubles {
			lists = append(lists, t.Name)
		}
		lists = append(lists, combinations...)
	} else {
		for list := range strings.SplitSeq(r.troubles, ",") {
			lists = append(lists, strings.ReplaceAll(list, "+", ","))
		}
	}

	mixes := []bystander.Mix{{}}
	for _, list := range lists {
		troubles, err := bystander.Find(list)
		if err != nil {
			return nil, err
		}
		troubles = slices.DeleteFunc(troubles, func(t *bystander.Trouble) bool { return !applies(t) })
		if !slices.ContainsFunc(mixes, func(m bystander.Mix) bool { return slices.Equal(m.Troubles, troubles) }) {
			mixes = append(mixes, bystander.Mix{Troubles: troubles, Outage: bystander.Frozen})
		}
	}
	return mixes, nil
}

func (r *Run) troubledBalsa(protocols []bystander.Protocol, mib int, spareBinary string) troubledProduct {
	return troubledProduct{report.Balsa, func(dir string) (*troubledCluster, error) {
		c, err := harness.New(harness.Options{
			Nodes: replicaCount, Dir: dir, RocketMQ: true, GRPC: true, Set: bystander.Settings,
		})
		if err != nil {
			return nil, err
		}
		c.AllowZeroMQ()
		for _, n := range c.Nodes {
			if !n.Confine(mib << 20) {
				progress("   broker %d has no control group, and runs with --memory-limit", n.ID)
			}
		}
		if err := c.Start(r.timeout(startTime)); err != nil {
			c.Close()
			return nil, err
		}

		product := bystander.Balsa(c, 0, mib<<20, func(spare *harness.Node) {
			spare.Binary = spareBinary
			spare.Confine(mib << 20)
		})
		product.Protocols = protocols
		return &troubledCluster{Product: product, close: c.Close}, nil
	}}
}

func (r *Run) troubledKafka(p bystander.Product) troubledProduct {
	return troubledProduct{kafkaName, func(dir string) (*troubledCluster, error) {
		settings := append([]string{
			"log.initial.task.delay.ms=1000",
			// On a busy machine, a broker would otherwise exit before the controllers have started.
			"initial.broker.registration.timeout.ms=600000",
		}, bystander.Settings...)
		o := peers.KafkaOptions{Dir: dir, Nodes: replicaCount, Settings: settings}
		k, err := peers.NewKafka(r.timeout(startTime), o)
		if err != nil {
			return nil, err
		}

		c := r.troubledPeer(p, k.Cluster, k.AddBrokers)
		c.Brokers = harness.Attach(c.Addrs, make([]string, len(c.Addrs)))
		for _, n := range k.Nodes {
			c.jvms = append(c.jvms, n)
		}
		return c, nil
	}}
}

func (r *Run) troubledRabbitMQ(p bystander.Product) troubledProduct {
	return troubledProduct{rabbitMQName, func(dir string) (*troubledCluster, error) {
		o := peers.RabbitMQOptions{Dir: dir, Settings: []string{
			// RabbitMQ derives its memory alarm from this value, as it would from the limit of a container.
			fmt.Sprint("total_memory_available_override_value = ", p.MemoryBytes),
			// The write-ahead log is also in memory. At its default size, it would cause the alarm without any trouble.
			fmt.Sprint("raft.wal_max_size_bytes = ", p.MemoryBytes/16),
		}}
		rabbitMQ, err := peers.NewRabbitMQ(r.timeout(startTime), o)
		if err != nil {
			return nil, err
		}
		return r.troubledPeer(p, rabbitMQ.Cluster, rabbitMQ.AddNodes), nil
	}}
}

// troubledPeer completes the description of a peer. The function add starts further brokers.
func (r *Run) troubledPeer(
	p bystander.Product, c *peers.Cluster, add func(context.Context, int) error,
) *troubledCluster {
	r.result.Version = c.Version
	p.Addrs = c.Addrs()
	p.AddSpare = func(ctx context.Context) (string, error) {
		if err := add(ctx, 1); err != nil {
			return "", err
		}
		return c.Nodes[replicaCount].Addr, nil
	}
	p.Disturb = func(context.Context, bystander.Outage) (func() error, error) {
		spare := c.Nodes[replicaCount]
		return spare.Resume, spare.Pause()
	}
	return &troubledCluster{Product: &p, close: c.Close}
}

// startIn starts the product in a new directory, which closing the cluster removes.
func (p troubledProduct) startIn(parent string) (*troubledCluster, error) {
	progress("   starting %s", p.name)
	dir, err := os.MkdirTemp(parent, "cluster-")
	if err != nil {
		return nil, err
	}
	c, err := p.start(dir)
	if err != nil {
		return nil, err
	}

	stop := c.close
	c.close = func() {
		stop()
		removeData(dir)
	}
	return c, nil
}
