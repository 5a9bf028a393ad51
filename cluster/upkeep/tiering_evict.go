package upkeep

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// concurrentEvictions limits the replicas that wait for the store's confirmation at one time.
const concurrentEvictions = 8

// eviction is the work of one replica. See partition.Tier.Evict.
type eviction struct {
	r             *replica.Local
	p             *partition.Partition
	atLeast, most int64 // the bytes that it must free for lack of space, and those that it could free
}

// planEvictions applies local retention. If that frees less than short bytes, it takes more from the replicas that have
// most to give.
func planEvictions(replicas []*replica.Local, short int64) (plan []eviction) {
	for _, r := range replicas {
		if p := r.Partition(); p != nil {
			plan = append(plan, eviction{r: r, p: p})
			if short > 0 {
				short -= p.Tier().EvictableBytes(0)
				plan[len(plan)-1].most = p.Tier().EvictableBytes(math.MaxInt64)
			}
		}
	}
	if short > 0 {
		slices.SortFunc(plan, func(a, b eviction) int {
			return cmp.Or(cmp.Compare(b.most, a.most), replica.ByID(a.r, b.r))
		})
	}
	for i := 0; i < len(plan) && short > 0; i++ {
		e := &plan[i]
		e.atLeast = e.p.Tier().EvictableBytes(0) + short
		short = e.atLeast - e.p.Tier().EvictableBytes(e.atLeast)
	}
	return slices.DeleteFunc(plan, func(e eviction) bool { return !e.p.Tier().EvictionDue(e.atLeast) })
}

// startEvictions evicts segments in the background, because that waits for the store. It does nothing while the
// previous evictions are running.
func (t *Tierer) startEvictions(ctx context.Context, replicas []*replica.Local, short int64) {
	if t.evicting.Load() {
		return
	}
	plan := planEvictions(replicas, short)
	if len(plan) == 0 {
		return
	}
	t.evicting.Store(true)
	t.tasks.Go(func() {
		defer t.evicting.Store(false)
		if t.evict(ctx, plan) == nil {
			t.evictPause.Reset()
		} else {
			_ = retry.Sleep(ctx, t.evictPause.Next())
		}
	})
}

// evict carries out a plan. It returns an error only if the store has failed.
func (t *Tierer) evict(ctx context.Context, plan []eviction) error {
	// A cluster that has taken over may delete the objects at any time (rule T3).
	if err := t.store.CheckCachedMarker(ctx); err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(concurrentEvictions)
	for _, e := range plan {
		group.Go(func() error {
			_, err := e.p.Tier().Evict(ctx, e.atLeast)
			t.replicas.MaintenanceDone(e.r, e.p)
			if remote.CauseOf(err) != "" {
				return err // the client has logged it
			}
			if err != nil && ctx.Err() == nil && !errors.Is(err, tiered.ErrDamaged) {
				t.log.Warn("Cannot delete uploaded segments", "topic", e.r.Topic, "partition", e.r.Key.Partition,
					"err", err)
			}
			return nil
		})
	}
	return group.Wait()
}
