package upkeep

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
)

const (
	// A broker compares its lists with the store auditDelay after its start, when its marker has returned, and then
	// every auditInterval. A comparison that could not cover every replica is repeated with growing pauses.
	auditDelay    = 10 * time.Second
	auditInterval = 24 * time.Hour
	// auditBatch is about the number of objects whose names an audit holds in memory.
	auditBatch = 100_000
	// Known damage is examined again after pauses between these limits.
	minRepairPause, maxRepairPause = time.Second, time.Minute
)

var errNotLoaded = errors.New("a replica is not loaded yet")

// tieredReplicas yields the local replicas of tiered topics, one topic at a time.
func (t *Tierer) tieredReplicas() iter.Seq[*replica.Local] {
	return func(yield func(*replica.Local) bool) {
		for topic := range t.metadata.Image().Topics() {
			if !config.Tiered(topic.Configs) {
				continue
			}
			for i := range topic.Partitions {
				if r, ok := t.replicas.Find(meta.PartitionKey{Topic: topic.ID, Partition: int32(i)}); ok && !yield(r) {
					return
				}
			}
		}
	}
}

// auditLoop finds the objects that the store has lost, before a reader or an eviction meets them. Damage is not stored
// on disk, so this also brings it back into the status after a restart.
func (t *Tierer) auditLoop(ctx context.Context) {
	due, pause := time.Now().Add(auditDelay), retry.Backoff{Min: auditDelay, Max: auditInterval}
	for retry.Sleep(ctx, time.Second) == nil {
		switch cause := t.store.Health().Cause; {
		case cause == remote.NoMarker:
			due = time.Now()
		case cause != "" || time.Now().Before(due) || !t.replicas.Current.Load():
		case t.audit(ctx) != nil:
			due = time.Now().Add(pause.Next())
		default:
			due = time.Now().Add(auditInterval)
			pause.Reset()
		}
	}
}

func (t *Tierer) audit(ctx context.Context) (err error) {
	if len(t.replicas.Stored()) > 0 {
		err = errNotLoaded
	}
	var batch []*partition.Partition
	objects := 0
	for r := range t.tieredReplicas() {
		if p := r.Partition(); p != nil {
			batch, objects = append(batch, p), objects+len(p.Tier().Objects())
		}
		if objects >= auditBatch {
			if err := t.auditTogether(ctx, batch); err != nil {
				return err
			}
			batch, objects = nil, 0
		}
	}
	return cmp.Or(t.auditTogether(ctx, batch), err)
}

// auditTogether lists the objects of some replicas, and examines those that are missing or have the wrong size.
func (t *Tierer) auditTogether(ctx context.Context, batch []*partition.Partition) error {
	suspects, want := map[string]bool{}, map[string]int64{}
	for _, p := range batch {
		for _, o := range p.Tier().Objects() {
			name := o.Key()
			suspects[name], want[name] = true, o.Size
		}
	}
	found, err := remote.Sizes(ctx, t.store, suspects)
	if err != nil {
		return err
	}
	maps.DeleteFunc(suspects, func(name string, _ bool) bool { return found[name] == want[name] })
	for _, p := range batch {
		if err := p.Tier().Check(ctx, suspects); err != nil {
			return err
		}
	}
	return nil
}

// repairLoop calls repair for as long as any damage is known.
func (t *Tierer) repairLoop(ctx context.Context) {
	pause := retry.Backoff{Min: minRepairPause, Max: maxRepairPause}
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.cache.DamageFound():
			pause.Reset()
		case <-again:
		}
		again = nil
		if t.repair(ctx) {
			again = time.After(pause.Next())
			_ = retry.Sleep(ctx, minRepairPause) // new damage must not repeat the work without a pause
		}
	}
}

// repair uploads again what the store has lost and this broker still has. It reports whether damage remains.
func (t *Tierer) repair(ctx context.Context) bool {
	select {
	case t.repairing <- struct{}{}:
		defer func() { <-t.repairing }()
	case <-ctx.Done():
		return true
	}
	visited := map[*replica.Local]*partition.Partition{}
	var group errgroup.Group
	group.SetLimit(t.metadata.Config().RemoteUploads())
	for r := range t.tieredReplicas() {
		p := r.Partition()
		if p == nil || (len(p.Tier().Damage()) == 0 && !t.damaged[r]) {
			continue
		}
		visited[r] = p
		group.Go(func() error {
			err := p.Tier().Repair(ctx, t.throttled, t.store.ClusterID())
			if err != nil && ctx.Err() == nil && remote.CauseOf(err) == "" {
				t.log.Warn("Cannot upload lost records again",
					"topic", r.Topic, "partition", r.Key.Partition, "err", err)
			}
			return nil
		})
	}
	_ = group.Wait()
	t.damaged = map[*replica.Local]bool{}
	for r, p := range visited {
		if len(p.Tier().Damage()) > 0 {
			t.damaged[r] = true
		}
		t.replicas.MaintenanceDone(r, p) // an eviction may have waited for the repair
	}
	return len(t.damaged) > 0
}

// RepairTiered examines the named objects of this broker's replicas, and uploads the damaged ones again if it has their
// records. Damage that remains appears in Tiering. The repair continues in the background if ctx ends.
func (t *Tierer) RepairTiered(ctx context.Context, names map[string]bool) error {
	if t.store == nil {
		return remote.ErrNotConfigured
	}
	for r := range t.tieredReplicas() {
		if p := r.Partition(); p != nil {
			if err := p.Tier().Check(ctx, names); err != nil {
				return err
			}
		}
	}
	t.repair(ctx)
	return ctx.Err()
}
