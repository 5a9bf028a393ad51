//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Options configure a Cluster. Seed determines all random choices, but not the order in which goroutines run.
type Options struct {
	Seed    uint64
	Brokers int
	Dir     string        // the directory for the real files; tmpfs is fastest
	Latency time.Duration // the network latency of each message
	// SyncTime is the maximum duration of a sync. Syncs must take time, because a crash can occur between two steps
	// only if simulated time passes between them.
	SyncTime time.Duration
	// UnequalSyncs, if positive, gives each broker's syncs a further duration of up to this value. The durations change
	// from time to time: see varyDisks.
	UnequalSyncs time.Duration

	Policy string // flush.policy of the topics
	Timing timing.Settings
	Logger *slog.Logger // the default discards the log
	// Disk, if set, wraps the file system of each broker.
	Disk func(vfs.FS) vfs.FS
	// ControllerTime is the duration of a write to the controller's log.
	ControllerTime time.Duration
	// Sleep is how long a partition must be idle before it sleeps, or NeverSleep. 0 selects the product's default.
	Sleep time.Duration
	// SASL adds a listener that requires authentication.
	SASL bool
	// Settings has further settings of the brokers.
	Settings map[string]string
	// Network, if set, is the network of another cluster, which this cluster shares. Each cluster on a network needs
	// its own Subnet and its own Seed.
	Network *simnet.Network
	Subnet  int
	// Bucket, if set, is the cluster's object store.
	Bucket *Bucket
}

// Cluster is the set of brokers in one simulation, with their network. It must be used inside a synctest bubble.
type Cluster struct {
	o       Options
	logger  *slog.Logger
	net     *simnet.Network
	Brokers []*Broker
	began   time.Time

	mu     sync.Mutex
	rng    *rand.Rand // for choices whose order depends on the scheduler
	queues []*QueueLoad
}

// New creates and starts the brokers.
func New(o Options) (*Cluster, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Cluster{
		o: o, logger: o.Logger, net: simnet.New(o.Latency), began: time.Now(),
		rng: rand.New(rand.NewPCG(o.Seed, 1)),
	}
	c.net.MachinesStay = o.Seed%2 == 1
	if o.Network != nil {
		c.net = o.Network
	}
	var err error
	for id := range o.Brokers {
		b := &Broker{ID: int32(id + 1), c: c}
		if b.disk, err = NewDisk(o.Dir, fmt.Sprintf("%d-broker%d", o.Seed, b.ID), c.uint64()); err != nil {
			return nil, err
		}
		c.Brokers = append(c.Brokers, b)
	}
	for _, b := range c.Brokers {
		if err := b.Start(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Close ends every process and removes the real files.
func (c *Cluster) Close() error {
	var errs []error
	for _, b := range c.Brokers {
		errs = append(errs, b.Kill(false), os.RemoveAll(b.disk.Dir()))
	}
	return errors.Join(errs...)
}

// Now is the simulated time since the start.
func (c *Cluster) Now() time.Duration { return time.Since(c.began) }

func (c *Cluster) uint64() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.Uint64()
}

func (c *Cluster) intN(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.IntN(n)
}

func (c *Cluster) between(from, to time.Duration) time.Duration {
	if to <= from {
		return from
	}
	return from + time.Duration(c.uint64()%uint64(to-from))
}

// up returns the running brokers.
func (c *Cluster) up() (list []*Broker) {
	for _, b := range c.Brokers {
		if n, _ := b.Node(); n != nil {
			list = append(list, b)
		}
	}
	return list
}

// any returns the node of a random running broker, or nil.
func (c *Cluster) any() *cluster.Node {
	up := c.up()
	if len(up) == 0 {
		return nil
	}
	n, _ := up[c.intN(len(up))].Node()
	return n
}

// WaitReady waits until every broker is ready and known to all others, for at most limit of simulated time.
func (c *Cluster) WaitReady(limit time.Duration) error {
	return c.wait(limit, func() error {
		for _, b := range c.Brokers {
			p := b.Process()
			if p == nil {
				return fmt.Errorf("broker %d does not run", b.ID)
			}
			if err := p.server.Ready(); err != nil {
				return fmt.Errorf("broker %d: %w", b.ID, err)
			}
			for _, o := range c.Brokers {
				if !p.Node.Image().Unfenced(o.ID) || !p.Node.Broker(o.ID).Works() {
					return fmt.Errorf("broker %d does not know broker %d", b.ID, o.ID)
				}
			}
		}
		return nil
	})
}

// wait polls ok until it returns nil or limit has passed.
func (c *Cluster) wait(limit time.Duration, ok func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := ok()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// CreateTopic creates a topic with three replicas.
func (c *Cluster) CreateTopic(ctx context.Context, name string, partitions int32) (*meta.Topic, error) {
	return c.createTopic(ctx, name, partitions, nil)
}

func (c *Cluster) createTopic(
	ctx context.Context, name string, partitions int32, configs map[string]string,
) (*meta.Topic, error) {
	n := c.any()
	if n == nil {
		return nil, errors.New("no broker runs")
	}
	spec := admin.TopicSpec{Name: name, Partitions: partitions, ReplicationFactor: 3, Configs: configs}
	topics, errs := n.Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, false)
	return topics[0], errs[0]
}
