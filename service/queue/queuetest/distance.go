package queuetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
)

// Separate adds to the round trip between one broker and each of the others. The test must run in testbed.Simulate.
func Separate(t testing.TB, b *Broker, brokers []*Broker, roundTrip time.Duration) {
	for _, other := range brokers {
		if other != b {
			testbed.Network(t).Delay(b.IP, other.IP, roundTrip/2)
			testbed.Network(t).Delay(other.IP, b.IP, roundTrip/2)
		}
	}
}

// MoveLeader makes a broker the leader of a queue, and waits until all brokers know that.
func MoveLeader(t *testing.T, brokers []*Broker, key meta.PartitionKey, to *Broker) {
	t.Helper()
	testkit.UntilOK(t, "the leadership has moved", func() error {
		if from := LeaderOf(t, brokers, key); from != to {
			return fmt.Errorf("broker %d leads, and its transfer returned: %w", from.ID, Transfer(t, from, to, key))
		}
		for _, b := range brokers {
			if l, _ := b.Node.Leader(key.Topic, key.Partition); l.Node != to.ID {
				return fmt.Errorf("broker %d takes broker %d for the leader", b.ID, l.Node)
			}
		}
		return nil
	})
}

// Transfer makes one attempt to move the leadership of a partition.
func Transfer(t testing.TB, from, to *Broker, key meta.PartitionKey) error {
	p, open := from.Node.Partition(key.Topic, key.Partition)
	_, placement, known := from.Node.Image().Lookup(key.Topic, key.Partition)
	if !open || !known {
		return partition.ErrNotLeader
	}
	replica, _ := placement.OnNode(to.ID)
	return p.TransferLeadership(t.Context(), partition.Replica{Node: to.ID, ID: replica.ID})
}

// AwaitFreePools waits until no broker counts any memory for messages on their way. Caches may stay filled.
func AwaitFreePools(t *testing.T, brokers []*Broker) {
	t.Helper()
	testkit.UntilOK(t, "the memory is free", func() error {
		for _, b := range brokers {
			for name, pool := range b.Memory.Pools() {
				if used := pool.Used(); used != 0 && pool != &b.Memory.Caches {
					return fmt.Errorf("the pool %s of broker %d counts %d bytes", name, b.ID, used)
				}
			}
		}
		return nil
	})
}
