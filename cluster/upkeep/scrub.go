package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// Scrubber verifies the files of the local replicas in the background, one replica at a time and at a limited rate.
// Repairer handles any damage that it finds.
type Scrubber struct {
	log      *slog.Logger
	timing   timing.Settings
	metadata *metaclient.Client
	replicas *replica.Table

	bytes  atomic.Uint64
	passes atomic.Uint64
	last   atomic.Int64 // end of the last pass in Unix seconds; 0 if none has ended
	done   atomic.Int64 // replicas checked in the current pass
}

// NewScrubber returns a Scrubber, which does its work in Run.
func NewScrubber(o Options) *Scrubber {
	return &Scrubber{log: o.Logger, timing: o.Timing, metadata: o.Metadata, replicas: o.Replicas}
}

// ScrubStats describes the work of a Scrubber since the broker started.
type ScrubStats struct {
	Bytes, Passes uint64
	LastPassUnix  int64 // when the last pass ended, in seconds; 0 if none has ended
	Checked       int64 // replicas checked in the current or the last pass
}

// Stats returns the current values. They are not read atomically.
func (s *Scrubber) Stats() ScrubStats {
	return ScrubStats{
		Bytes: s.bytes.Load(), Passes: s.passes.Load(), LastPassUnix: s.last.Load(),
		Checked: s.done.Load(),
	}
}

const (
	scrubTick    = 100 * time.Millisecond
	minScrubRate = 64 << 10
	// sleepingScrubPause spreads the cost of opening the files of many small logs, which the rate does not limit.
	sleepingScrubPause = 5 * time.Millisecond
)

// Run starts the first pass after a delay, and then one per interval. The settings may change at any time.
func (s *Scrubber) Run(ctx context.Context) {
	if retry.Sleep(ctx, s.timing.ScrubDelay) != nil {
		return
	}
	var began time.Time // of the last pass
	for ctx.Err() == nil {
		c := s.metadata.Config()
		if c.ScrubBytesPerSecond() > 0 && (began.IsZero() || time.Since(began) >= c.ScrubInterval()) {
			began = time.Now()
			_ = s.Pass(ctx)
		}
		_ = retry.Sleep(ctx, time.Second) // the loop checks ctx
	}
}

// Pass checks every replica in the order of IDs, without waking any (rule L6). It fails only if ctx ends.
func (s *Scrubber) Pass(ctx context.Context) error {
	s.done.Store(0)
	pace := s.pacer(ctx)
	all := s.replicas.All()
	slices.SortFunc(all, replica.ByID)
	for _, r := range all {
		if s.replicas.StateOf(r).Rest == replica.RestStored {
			s.replicas.Load(r)
		}
		if p := r.Partition(); p != nil && !p.Sleep().Unwritten() {
			if err := p.Integrity().Scrub(pace); err != nil && ctx.Err() == nil && !errors.Is(err, partition.ErrClosed) {
				s.log.Warn("Scrubbing a replica",
					"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "err", err)
			}
			if p.Sleep().Point() != nil {
				s.replicas.Track(r) // it may need a repair now
				_ = retry.Sleep(ctx, sleepingScrubPause)
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		s.done.Add(1)
	}
	s.passes.Add(1)
	s.last.Store(time.Now().Unix())
	return nil
}

// pacer returns a function that enforces the scrub rate. It sleeps whenever the accumulated delay reaches scrubTick.
func (s *Scrubber) pacer(ctx context.Context) func(bytes int) error {
	owed := time.Duration(0)
	return func(bytes int) error {
		s.bytes.Add(uint64(bytes))
		rate := max(s.metadata.Config().ScrubBytesPerSecond(), minScrubRate)
		owed += time.Duration(float64(bytes) / float64(rate) * float64(time.Second))
		if owed >= scrubTick {
			_ = retry.Sleep(ctx, owed)
			owed = 0
		}
		return ctx.Err()
	}
}
