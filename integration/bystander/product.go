package bystander

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// An Outage is what happens to the spare broker.
type Outage string

// The outages. Other products than Balsa need to support only Frozen.
const (
	Killed   Outage = "killed"
	Stopped  Outage = "stopped"
	Frozen   Outage = "frozen"
	HungDisk Outage = "hung-disk"
	FullDisk Outage = "full-disk"
)

// Outages lists all outages.
var Outages = []Outage{Killed, Stopped, Frozen, HungDisk, FullDisk}

// Product is a running cluster of three brokers: Balsa, or a product that it is compared with.
type Product struct {
	// Addrs has the brokers' addresses for Kafka and AMQP. Clients connect to the first.
	Addrs []string
	// Protocols lists those that bystanders and troublemakers use.
	Protocols []Protocol
	// MemoryBytes is the memory of each broker. The troubles grow with it.
	MemoryBytes int
	// Brokers gives access to Kafka's API. It is nil for a product without that API.
	Brokers *harness.Cluster
	// AddSpare starts the fourth broker, whose ID must be 4, and returns its address.
	AddSpare func(context.Context) (address string, err error)
	// Disturb begins an outage of the spare, and returns the function that ends it.
	Disturb func(context.Context, Outage) (restore func() error, err error)

	isBalsa bool
}

const spareID = 4

// ids returns the IDs of brokers.
func (p *Product) ids(brokers []broker) (ids []int32) {
	for _, b := range brokers {
		id := spareID
		if b != spare {
			id = 1 + slices.Index(p.Brokers.Bootstrap(), p.Addrs[b])
		}
		ids = append(ids, int32(id))
	}
	return ids
}

// gateway returns the broker of Balsa to which clients connect.
func (p *Product) gateway() *harness.Node { return p.Brokers.Node(p.ids([]broker{gateway})[0]) }

// Settings are the broker settings with which Balsa and Kafka delete old segments soon.
var Settings = []string{"log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=1000"}

// Balsa describes a cluster of three brokers with ports for RocketMQ and ZeroMQ. Clients connect to the broker with the
// index first. The function prepare gets the spare before it starts. For HungDisk, it must give the spare a binary
// from harness.BuildFaulty.
func Balsa(c *harness.Cluster, first, memoryBytes int, prepare func(spare *harness.Node)) *Product {
	addrs := c.Bootstrap()
	return &Product{
		Addrs: slices.Concat(addrs[first:], addrs[:first]), Protocols: Protocols, MemoryBytes: memoryBytes, Brokers: c,
		isBalsa: true,
		AddSpare: func(ctx context.Context) (string, error) {
			n, err := c.Add(spareID)
			if err != nil {
				return "", err
			}
			c.AllowZeroMQ()
			prepare(n)
			if err := start(ctx, n); err != nil {
				return "", err
			}
			return n.KafkaAddr, c.WaitMetadata(ctx)
		},
		Disturb: func(ctx context.Context, o Outage) (func() error, error) { return disturb(ctx, c, o) },
	}
}

func start(ctx context.Context, n *harness.Node) error {
	if err := n.Start(); err != nil {
		return err
	}
	return n.WaitReady(ctx)
}

func disturb(ctx context.Context, c *harness.Cluster, o Outage) (restore func() error, err error) {
	n := c.Node(spareID)
	restart := func() error { return start(ctx, n) }
	switch o {
	case Killed:
		return restart, n.Kill()
	case Stopped:
		return restart, n.Stop()
	case Frozen:
		return n.Resume, n.Pause()
	case HungDisk:
		return func() error { return n.SetFaults(harness.Faults{}) }, n.SetFaults(harness.Faults{SyncHangs: true})
	case FullDisk:
		return func() error { return setDiskFull(ctx, c, false) }, setDiskFull(ctx, c, true)
	}
	return nil, fmt.Errorf("there is no outage %q", o)
}

// setDiskFull makes the spare require more free space than any disk has, or the default again.
func setDiskFull(ctx context.Context, c *harness.Cluster, full bool) error {
	setting := "balsa.disk.min.free.bytes=-1"
	if full {
		setting = "balsa.disk.min.free.bytes=1000000000000000"
	}
	args := []string{"config", "set", setting, "--broker", fmt.Sprint(spareID), "--brokers", c.Nodes[0].KafkaAddr}
	if out, err := exec.CommandContext(ctx, c.Binary(), args...).CombinedOutput(); err != nil {
		return fmt.Errorf("set %s: %w: %s", setting, err, out)
	}

	err := harness.Until(ctx, 100*time.Millisecond, "wait until the spare broker checks its disk", func() error {
		metrics, err := c.Node(spareID).Metrics(ctx)
		if value := metrics["balsa_disk_full"]; err == nil && (value == 1) != full {
			return fmt.Errorf("balsa_disk_full is %v after setting %s", value, setting)
		}
		return err
	})
	if err != nil || !full {
		return err
	}

	// A follower stores records for another second, and has no metric for the end of that time.
	return retry.Sleep(ctx, 1200*time.Millisecond)
}
