package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// retention deletes expired records from the partitions that this broker leads.
type retention struct {
	local
	settled chan *replica // see retainSoon
}

// run has the leaders here delete what is too old or too much, one step at a time. The next step waits until the
// clocks were compared again. Nothing is deleted by settings from before this run, as the topic may keep records for longer
// since. A queue that keeps no settled records has its turn as soon as it can let some go.
func (rt *retention) run(ctx context.Context) {
	due := time.NewTimer(rt.timing.Retention)
	defer due.Stop()
	atOnce := newWorkerPool(retentionMaxWait)
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-rt.settled:
			rt.retain(ctx, atOnce, r)
		case <-due.C:
			all := newWorkerPool(retentionMaxWait)
			for _, r := range rt.replicas.open() {
				rt.retain(ctx, all, r)
			}
			all.wg.Wait()
			due.Reset(rt.timing.Retention)
		}
	}
}

// retain begins retention of one partition, unless it is under way.
func (rt *retention) retain(ctx context.Context, c *workerPool, r *replica) {
	p := r.Partition()
	if p == nil || !rt.replicas.current.Load() || !r.retaining.CompareAndSwap(false, true) {
		return
	}
	c.run(rt.tasks, func() {
		defer r.retaining.Store(false)
		repeatSteps(ctx, rt.timing.Clock, func() bool {
			more, err := p.Retain(ctx)
			if err != nil && !errors.Is(err, partition.ErrNotLeader) && ctx.Err() == nil {
				rt.log.Warn("Retention", "topic", r.topic, "partition", r.key.Partition, "err", err)
			}
			return more
		})
	})
}

// retainSoon gives a partition its turn, unless many wait: it asks again.
func (rt *retention) retainSoon(r *replica) {
	select {
	case rt.settled <- r:
	default:
	}
}

// repeatSteps takes steps until there are no more, with a pause between two. A step of retention is bounded, and a partition may fill faster
// than one step in each round would empty it.
func repeatSteps(ctx context.Context, pause time.Duration, step func() (more bool)) {
	for step() && retry.Sleep(ctx, pause) == nil {
	}
}

// retentionMaxWait is how long a partition that cannot commit holds up retention of the others.
const retentionMaxWait = time.Second
