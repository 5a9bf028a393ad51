package topiclog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/store"
)

const (
	// minSkippedIDs are left out when the topic may have lost records, whose IDs producers still use.
	minSkippedIDs = 10_000
	// spreadIDs limits the IDs that are skipped in addition. The IDs of a context last for about 2,000 lineages.
	spreadIDs = 2_000_000
	// noTimeout makes an append wait for as long as this broker leads, because its outcome must be known.
	noTimeout = 365 * 24 * time.Hour
)

var (
	// ErrUnknownOutcome means that a change may have been stored, or may still be stored.
	ErrUnknownOutcome = errors.New("the change may or may not have been stored")
	// ErrBatchTooLarge means that the records of a change do not fit into one batch.
	ErrBatchTooLarge = fmt.Errorf("the change needs more than %d MiB of records", MaxBatchBytes>>20)

	errNotOwned = errors.New("the topic is not open for the registry's changes")
)

// Writer appends changes on the leader of the topic. It is safe for concurrent use.
type Writer struct {
	follower *Follower
	turn     chan struct{}      // a lock that guards last
	last     *partition.Pending // the last append, until its outcome is known
}

// NewWriter returns the only Writer of a Follower's topic on this broker.
func NewWriter(f *Follower) *Writer { return &Writer{follower: f, turn: make(chan struct{}, 1)} }

// Change calls decide with the whole topic, and stores the returned records directly after it, in one batch (rule G1).
// Calls of decide never overlap. Every error except ErrUnknownOutcome means that the records were not stored.
func (w *Writer) Change(ctx context.Context, decide func(*View) ([]store.Record, error)) error {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
		return errors.New("too many changes are waiting")
	}
	if w.last != nil && !w.settle(ctx) {
		return errors.New("an earlier change has not been committed yet")
	}
	t := w.follower.Topic()
	if t == nil {
		return errNotOwned
	}
	p, ok := w.follower.node.Partition(t.ID, 0)
	if !ok {
		return partition.ErrNotLeader
	}
	// The epoch is older than the view, so the append fails if another leader may have written since the view.
	epoch, leads := p.Leading()
	if !leads || p.Mirror().Mirrored() {
		return partition.ErrNotLeader
	}
	for {
		view, err := w.follower.CatchUp(ctx)
		if err != nil {
			return err
		}
		if lineageOf(view.Topic) != lineageOf(t) || !view.Topic.HoldsRegistry() || view.Topic.Mirrored() {
			return errNotOwned
		}
		if view.State.Lineage == lineageOf(t).in(w.follower.node.ClusterID()) {
			records, err := decide(view)
			if err != nil || len(records) == 0 {
				return err
			}
			return w.append(ctx, p, epoch, records)
		}
		if err := w.beginLineage(ctx, p, epoch, view); err != nil {
			return fmt.Errorf("preparing the topic: %v", err) //nolint:errorlint // the change itself was not stored
		}
	}
}

// beginLineage precedes the first change of a lineage (rule G4).
func (w *Writer) beginLineage(ctx context.Context, p *partition.Partition, epoch int32, view *View) error {
	n := w.follower.node
	// A broker that did not know the topic would report its schemas as missing.
	if err := n.Lease.Everywhere(ctx); err != nil {
		return err
	}
	current := lineageOf(view.Topic).in(n.ClusterID())
	var skip int32
	if view.State.Lineage != "" || mayLackRecords(n.Image(), view.Topic) {
		skip = skippedIDs(current)
	}
	// There is a record for each context. After an interruption, the next change only skips more IDs.
	for records := range slices.Chunk(view.State.PutLineage(current, skip), 1000) {
		if err := w.append(ctx, p, epoch, records); err != nil {
			return err
		}
	}
	return nil
}

// skippedIDs depends on the lineage, because copies of one log do not know of each other. With a fixed distance, two
// restores of a backup would give the same IDs to different schemas.
func skippedIDs(lineage string) int32 {
	return minSkippedIDs + int32(xxhash.Sum64String(lineage)%spreadIDs)
}

// mayLackRecords reports whether a topic that Balsa has never written may be an incomplete copy of another registry.
func mayLackRecords(img *meta.Image, t *meta.Topic) bool {
	if img.Restore != nil || t.Partitions[0].Losses > 0 {
		return true
	}
	if link := t.Mirror; link != nil {
		return link.FailedOver || link.Forced || link.Name == "" // Deleting a mirror erases how it was promoted.
	}
	for other := range img.Topics() {
		if other.Mirror != nil && other.Mirror.FailedOver {
			return true // The source may have had a registry that was not copied yet.
		}
	}
	return false
}

func (w *Writer) append(ctx context.Context, p *partition.Partition, epoch int32, records []store.Record) error {
	var b record.Builder
	now := time.Now().UnixMilli()
	for _, r := range records {
		b.Add(now, r.Key, r.Value)
	}
	batch := b.Build()
	if len(batch) > MaxBatchBytes {
		return ErrBatchTooLarge
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	pending := p.AppendIn(epoch, batch, noTimeout)
	w.last = pending
	if !w.settle(ctx) {
		return fmt.Errorf("%w: it was not committed in time", ErrUnknownOutcome)
	}
	err := pending.Result().Err
	if err != nil && !partition.NotStored(err) {
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	return err
}

// settle waits until the last append is committed, is rejected, or has outlived its leader's epoch. In each case, the
// next view of a leader shows its outcome.
func (w *Writer) settle(ctx context.Context) (settled bool) {
	select {
	case <-w.last.Done():
		w.last = nil
		return true
	case <-ctx.Done():
		return false
	}
}
