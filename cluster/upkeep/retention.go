package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Retention deletes expired records from the partitions that this broker leads.
type Retention struct {
	log      *slog.Logger
	timing   timing.Settings
	tasks    *sync.WaitGroup
	replicas *replica.Table

	running *replica.Notes[bool] // retention is running, or its command is not committed yet
	settled chan *replica.Local  // see RetainSoon
}

// NewRetention returns a Retention, which does its work in Run.
func NewRetention(o Options) *Retention {
	return &Retention{
		log: o.Logger, timing: o.Timing, tasks: o.Tasks, replicas: o.Replicas, settled: make(chan *replica.Local, 64),
		running: replica.NewNotes[bool](o.Replicas, nil),
	}
}

// Run applies time and size retention to the partitions that this broker leads. It pauses between two deletions from a
// partition, so that the brokers' clocks can be compared again. Nothing is deleted until the topic settings are
// current, because retention may have been extended while this broker was down. A queue that does not retain settled
// messages is also processed as soon as it has messages to delete.
func (rt *Retention) Run(ctx context.Context) {
	due := time.NewTimer(rt.timing.Retention)
	defer due.Stop()
	atOnce := work.NewPool(work.Parallel, retentionMaxWait)
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-rt.settled:
			rt.retain(ctx, atOnce, r)
		case <-due.C:
			all := work.NewPool(work.Parallel, retentionMaxWait)
			for _, r := range rt.replicas.Maintained() {
				rt.retain(ctx, all, r)
			}
			all.Wait()
			due.Reset(rt.timing.Retention)
		}
	}
}

// retain starts retention for one partition, unless it is already running.
func (rt *Retention) retain(ctx context.Context, c *work.Pool, r *replica.Local) {
	p := r.Partition()
	if p == nil || !rt.replicas.Current.Load() || rt.running.Swap(r, true) {
		return
	}
	c.Run(rt.tasks, func() {
		defer rt.running.Swap(r, false)
		defer rt.replicas.MaintenanceDone(r, p)
		repeatSteps(ctx, rt.timing.Clock, func() bool {
			more, err := p.Retain(ctx)
			if err != nil && !errors.Is(err, partition.ErrNotLeader) && ctx.Err() == nil {
				rt.log.Warn("Retention", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
			}
			return more
		})
	})
}

// RetainSoon schedules retention for a partition. If many requests are pending, this request is dropped, and the
// partition repeats it later.
func (rt *Retention) RetainSoon(r *replica.Local) {
	select {
	case rt.settled <- r:
	default:
	}
}

// repeatSteps calls step, with a pause between calls, until step returns false. One retention step deletes a limited
// amount, so a single step per check interval might not keep up with a growing partition.
func repeatSteps(ctx context.Context, pause time.Duration, step func() (more bool)) {
	for step() && retry.Sleep(ctx, pause) == nil {
	}
}

// retentionMaxWait is how long a partition that cannot commit holds up retention of the others.
const retentionMaxWait = time.Second
