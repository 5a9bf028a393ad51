package harness

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Metadata requests the metadata of the cluster and of the given topics. Each call opens a new client, because kadm may
// answer from an existing client's cache.
func (c *Cluster) Metadata(ctx context.Context, topics []string, opts ...kgo.Opt) (kadm.Metadata, error) {
	cl, err := c.Client(opts...)
	if err != nil {
		return kadm.Metadata{}, err
	}
	defer cl.Close()
	if len(topics) == 0 {
		return kadm.NewClient(cl).BrokerMetadata(ctx)
	}
	return kadm.NewClient(cl).Metadata(ctx, topics...)
}

// Partition returns the metadata of a partition, or an error if it has no leader.
func (c *Cluster) Partition(ctx context.Context, topic string, partition int32, opts ...kgo.Opt) (kadm.PartitionDetail, error) {
	m, err := c.Metadata(ctx, []string{topic}, opts...)
	if err != nil {
		return kadm.PartitionDetail{}, err
	}
	p, ok := m.Topics[topic].Partitions[partition]
	switch {
	case !ok:
		return p, fmt.Errorf("no metadata of %s/%d", topic, partition)
	case p.Err != nil:
		return p, fmt.Errorf("%s/%d: %w", topic, partition, p.Err)
	case p.Leader < 0:
		return p, fmt.Errorf("%s/%d has no leader", topic, partition)
	}
	return p, nil
}

// Leader returns the ID of a partition's leader. If there is no leader, it waits until ctx ends.
func (c *Cluster) Leader(ctx context.Context, topic string, partition int32) (int32, error) {
	leader := int32(-1)
	err := Until(ctx, 20*time.Millisecond, "wait for a leader", func() error {
		p, err := c.Partition(ctx, topic, partition)
		if err == nil {
			leader = p.Leader
		}
		return err
	})
	return leader, err
}

// WaitNewLeader waits until the other brokers report a leader other than n for a partition.
func (c *Cluster) WaitNewLeader(ctx context.Context, n *Node, topic string, partition int32) error {
	var others []string
	for _, o := range c.Nodes {
		if o != n {
			others = append(others, o.KafkaAddr)
		}
	}
	return Until(ctx, 20*time.Millisecond, "wait for another leader", func() error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		p, err := c.Partition(ctx, topic, partition, kgo.SeedBrokers(others...))
		if err == nil && int(p.Leader) == n.ID {
			err = fmt.Errorf("broker %d leads %s/%d", n.ID, topic, partition)
		}
		return err
	})
}

// WaitInSync waits until every replica of a partition is in sync.
func (c *Cluster) WaitInSync(ctx context.Context, topic string, partition int32) error {
	return Until(ctx, 50*time.Millisecond, "wait for replicas in sync", func() error {
		p, err := c.Partition(ctx, topic, partition)
		if err == nil && (len(p.Replicas) == 0 || len(p.ISR) != len(p.Replicas) || len(p.OfflineReplicas) > 0) {
			err = fmt.Errorf("%s/%d: replicas %v, in sync %v, offline %v", topic, partition, p.Replicas, p.ISR, p.OfflineReplicas)
		}
		return err
	})
}

// Controller returns the controller's ID from a Metadata response. If there is no controller, it waits until ctx ends.
func (c *Cluster) Controller(ctx context.Context) (int32, error) {
	controller := int32(-1)
	err := Until(ctx, 20*time.Millisecond, "wait for a controller", func() error {
		m, err := c.Metadata(ctx, nil)
		if err != nil {
			return err
		}
		if controller = m.Controller; controller < 0 {
			return fmt.Errorf("brokers %v name none", m.Brokers.NodeIDs())
		}
		return nil
	})
	return controller, err
}

// Brokers returns the broker IDs from a Metadata response.
func (c *Cluster) Brokers(ctx context.Context) ([]int32, error) {
	m, err := c.Metadata(ctx, nil)
	return m.Brokers.NodeIDs(), err
}
