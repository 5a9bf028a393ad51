package gateway

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/auth"
)

// This file has the administrative changes of logs that this broker leads.

const (
	// deletionsAtOnce limits the partitions of one request whose records are deleted concurrently.
	deletionsAtOnce = 16
	// markersAtOnce limits the markers of one request that are written concurrently. A coordinator never sends more
	// markers in a request, so a hanging marker cannot delay the others.
	markersAtOnce = 5000
)

// LeaderOf returns this broker's replica of a partition, or the reason why it does not lead.
type LeaderOf func(t *meta.Topic, partition int32) (*partition.Partition, error)

// RecordDeletion advances the start of a partition's log to Offset, or to the high watermark if that is -1.
type RecordDeletion struct {
	TopicPartition
	Offset int64

	// LogStart is set by DeleteRecords.
	LogStart int64
}

// DeleteRecords deletes the oldest records of partitions. It returns when the changes are committed.
func (a *Admin) DeleteRecords(ctx context.Context, deletions []*RecordDeletion, leaderOf LeaderOf) []error {
	var img *meta.Image
	errs, _ := administer(ctx, a, deletions, steps[*RecordDeletion]{
		permit: func(d *RecordDeletion) error { return a.authorize(auth.OnRecords(kmsg.ACLOperationDelete, d.Topic)) },
		validateAll: func(deletions []*RecordDeletion) []error {
			img = a.s.g.o.Image()
			return mapped(deletions, func(d *RecordDeletion) error { return d.check(img, a.s.g.o.Config()) })
		},
		commit: concurrently(deletionsAtOnce, func(d *RecordDeletion) error {
			p, err := leaderOf(img.Topic(d.Topic), d.Partition)
			if err == nil {
				d.LogStart, err = p.DeleteRecords(ctx, d.Offset)
			}
			return err
		}),
		audit: listedByName("deleted records of topic", func(d *RecordDeletion) (topic, detail string) {
			return d.Topic, fmt.Sprintf("partition %d before offset %d", d.Partition, d.LogStart)
		}),
	})
	return errs
}

func (d *RecordDeletion) check(img *meta.Image, settings *config.Broker) error {
	t := img.Topic(d.Topic)
	switch {
	case !d.existsIn(img):
		return admin.ErrNoSuchTopic
	case t.Internal:
		return admin.RefuseInternal(t.Name)
	case isOnlyCompacted(t, settings):
		return refuse(kerr.PolicyViolation, "The cleanup policy of the topic does not allow deletions.")
	case d.Offset < -1:
		return refuse(kerr.OffsetOutOfRange, "The offset %d is invalid.", d.Offset)
	}
	return nil
}

func (p TopicPartition) existsIn(img *meta.Image) bool {
	t := img.Topic(p.Topic)
	return t != nil && p.Partition >= 0 && int(p.Partition) < len(t.Partitions)
}

// isOnlyCompacted reports whether cleanup.policy is only compact. An empty policy allows deletions (KIP-1161).
func isOnlyCompacted(t *meta.Topic, b *config.Broker) bool {
	if !config.Compacts(t.Configs, b) {
		return false
	}
	settings, _ := config.ResolveTopic(t.Configs, b) // Unknown settings do not affect the others.
	return !settings.CleanupDelete
}

// TransactionEnd is the marker that ends a producer's transaction in one partition.
type TransactionEnd struct {
	TopicPartition
	Marker partition.Marker
}

// EndTransactions writes markers, and waits until they are committed and applied. The context must have a deadline.
// If it ends first, a marker may still be written.
func (a *Admin) EndTransactions(
	ctx context.Context, ends []TransactionEnd, leaderOf LeaderOf,
) (errs []error, refused error) {
	var img *meta.Image
	return administer(ctx, a, ends, steps[TransactionEnd]{
		permitRequest: func() error {
			asBroker := auth.OnCluster(kmsg.ACLOperationClusterAction)
			if !a.s.g.o.Guard.CheckAny(a.s.client.Identity, a.r.Name, alterCluster, asBroker) {
				return a.s.denied(asBroker)
			}
			return nil
		},
		validateAll: func(ends []TransactionEnd) []error {
			img = a.s.g.o.Image()
			return mapped(ends, func(e TransactionEnd) error { return e.check(img) })
		},
		commit: concurrently(markersAtOnce, func(e TransactionEnd) error {
			p, err := leaderOf(img.Topic(e.Topic), e.Partition)
			if err != nil {
				return err
			}
			return writeMarker(ctx, p, e.Marker)
		}),
		audit: listedByName("ended the transaction of producer", func(e TransactionEnd) (producer, detail string) {
			return fmt.Sprint(e.Marker.ProducerID), ""
		}),
	})
}

func (e TransactionEnd) check(img *meta.Image) error {
	switch {
	case !e.existsIn(img):
		return admin.ErrNoSuchTopic
	case e.Marker.ProducerID < 0 || e.Marker.ProducerEpoch < 0:
		return refuse(kerr.InvalidRequest, "The producer's ID or epoch is negative.")
	}
	return nil
}

func writeMarker(ctx context.Context, p *partition.Partition, m partition.Marker) error {
	deadline, _ := ctx.Deadline()
	w := p.AppendMarker(ctx, m, max(time.Until(deadline), time.Millisecond))
	select {
	case <-w.Done():
		return w.Result().Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// concurrently is like oneByOne, but handles up to limit entries at a time.
func concurrently[T any](limit int, step func(T) error) func([]T) []error {
	return func(entries []T) []error {
		errs := make([]error, len(entries))
		var g errgroup.Group
		g.SetLimit(limit)
		for i, entry := range entries {
			g.Go(func() error { errs[i] = step(entry); return nil })
		}
		_ = g.Wait() // The errors are in errs.
		return errs
	}
}
