package gateway

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file has the moves of replicas and leaders, and the changes of brokers and feature levels.

// Move starts or cancels the reassignment of a partition.
type Move struct {
	admin.Reassignment
	Malformed error
}

// Reassign starts or cancels reassignments of distinct partitions. See admin.Admin.Reassign.
func (a *Admin) Reassign(ctx context.Context, factorMayChange bool, moves []Move) (errs []error, refused error) {
	return administer(ctx, a, moves, steps[Move]{
		permitRequest: a.permitAdministrator,
		validate:      func(m Move) error { return m.Malformed },
		commit: func(moves []Move) []error {
			list := mapped(moves, func(m Move) admin.Reassignment { return m.Reassignment })
			return a.s.g.o.Cluster.Reassign(ctx, factorMayChange, list...)
		},
		audit: listedByName("reassigned partitions of topic", func(m Move) (topic, detail string) {
			if m.Nodes == nil {
				return m.Topic, fmt.Sprintf("partition %d cancelled", m.Partition)
			}
			nodes := humanize.Ints(m.Nodes[:min(len(m.Nodes), detailsInLine)])
			return m.Topic, fmt.Sprintf("partition %d to %s", m.Partition, nodes)
		}),
	})
}

// TopicPartition names a partition. A negative Partition stands for the whole topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (p TopicPartition) describe() (topic, detail string) {
	if p.Partition < 0 {
		return p.Topic, ""
	}
	return p.Topic, fmt.Sprintf("partition %d", p.Partition)
}

// ElectLeaders runs elections with the function elect, which returns the partitions that have a new leader.
func (a *Admin) ElectLeaders(ctx context.Context, elect func() []TopicPartition) error {
	return a.Operate(ctx, func() ([]string, error) {
		return listedByName("elected leaders of topic", TopicPartition.describe)(elect()), nil
	})
}

// UpdateFeatures changes the finalized feature levels atomically.
func (a *Admin) UpdateFeatures(ctx context.Context, updates []meta.FeatureUpdate, malformed error) error {
	o := &a.s.g.o
	var line strings.Builder
	line.WriteString("changed feature levels")
	for _, u := range updates {
		fmt.Fprintf(&line, " %.300s %d", u.Name, u.Level)
		if line.Len() > bytesInLine { // So many features do not exist.
			break
		}
	}

	return a.asAdministrator(ctx, single{
		validate: func() error {
			if malformed != nil || !a.r.DryRun { // The change makes the same checks, against the controller's metadata.
				return malformed
			}
			return o.Cluster.UpdateFeatures(ctx, updates, true)
		},
		commit: func() error { return o.Cluster.UpdateFeatures(ctx, updates, false) },
		audit:  []string{line.String()},
	})
}

// UnregisterBroker decommissions a broker that is down, and waits until it has left the cluster or ctx ends.
func (a *Admin) UnregisterBroker(ctx context.Context, id int32) error {
	o := &a.s.g.o
	return a.asAdministrator(ctx, single{
		validate: func() error {
			switch {
			case o.Image().Brokers[id] == nil:
				return refuse(kerr.BrokerIDNotRegistered, "Broker %d is not registered.", id)
			case o.Cluster.Broker(id).Alive: // It would register again immediately.
				return refuse(kerr.InvalidRequest, "Broker %d is alive. Stop it first, or decommission it.", id)
			}
			return nil
		},
		commit: func() error {
			if err := o.Cluster.Decommission(ctx, id, false); err != nil && !errors.Is(err, meta.ErrUnknownBroker) {
				return err
			}
			for o.Image().Brokers[id] != nil {
				if retry.Sleep(ctx, 50*time.Millisecond) != nil {
					return refuse(kerr.RequestTimedOut,
						"Broker %d is being decommissioned: its replicas are moving to other brokers.", id)
				}
			}
			return nil
		},
		audit: []string{fmt.Sprintf("unregistered broker %d", id)},
	})
}
