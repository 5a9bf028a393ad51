package safety

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/internal/work"
)

// Safety says which brokers can stop now, and what would stop with each (safety rule 25, docs/design/operate.md). It
// relies only on positions that the replicas confirm after the call has begun. It takes seconds if a replica lags or a
// broker does not answer. The caller must not change the result.
func (sv *Surveyor) Safety(ctx context.Context) *api.Safety { return &sv.verdict(ctx, 0).Safety }

// RecentSafety is Safety for callers that ask periodically. It waits only briefly, and in a large cluster it may return
// an earlier result.
func (sv *Surveyor) RecentSafety(ctx context.Context) *api.Safety {
	ctx, cancel := context.WithTimeout(ctx, periodicWait)
	defer cancel()
	return &sv.verdict(ctx, metricReuse).Safety
}

const (
	// periodicWait is how long a scrape or a probe waits for a survey.
	periodicWait = time.Second
	// A result is reused for this long per partition, which limits the share of the CPU time that surveys take.
	metricReuse = 500 * time.Microsecond
	probeReuse  = 50 * time.Microsecond
)

// Surveyor runs one survey at a time, for all callers that were waiting when it began.
type Surveyor struct {
	self     int32
	ctx      context.Context // ends when the broker stops
	refusal  func(id int32) string
	metadata *metaclient.Client
	peers    *peers.View
	lease    *lease.Lease
	locator  *locate.Locator
	sleep    *sleep.Sleeper
	ctl      *controller.Controller
	replicas *replica.Table
	leaders  *leaders.Table

	wanted chan struct{}
	probe  inSyncProbe

	mu         sync.Mutex // guards the fields below
	next, last *surveyRun // nil if nobody waits, and if none has ended
}

// NewSurveyor returns a Surveyor, which surveys in Run. All waits for it end with ctx.
func NewSurveyor(ctx context.Context, o Options) *Surveyor {
	return &Surveyor{
		self: o.Self, ctx: ctx, refusal: o.Refusal,
		metadata: o.Metadata, peers: o.Peers, lease: o.Lease, locator: o.Locator, sleep: o.Sleep, ctl: o.Controller,
		replicas: o.Replicas, leaders: o.Leaders, wanted: make(chan struct{}, 1),
	}
}

// surveyRun is one survey. Its other fields may be read when done is closed.
type surveyRun struct {
	done    chan struct{}
	began   time.Time
	verdict *verdict
}

func unknownVerdict(reason string) *verdict {
	return &verdict{Unknown: reason, unproven: reason}
}

// verdict returns the result of the next survey, or of the last one if it is younger than reuse for each partition.
func (sv *Surveyor) verdict(ctx context.Context, reuse time.Duration) *verdict {
	sv.mu.Lock()
	run := sv.last
	if run == nil || time.Since(run.began) >= reuse*time.Duration(run.verdict.partitions) || sv.outdated(run) {
		if sv.next == nil {
			sv.next = &surveyRun{done: make(chan struct{})}
			work.Signal(sv.wanted)
		}
		run = sv.next
	}
	sv.mu.Unlock()
	select {
	case <-run.done:
		return run.verdict
	case <-ctx.Done():
	case <-sv.ctx.Done():
	}
	return unknownVerdict("the replicas have not confirmed their positions in time")
}

// outdated reports whether a broker that worked during a survey may have failed or restarted since.
func (sv *Surveyor) outdated(run *surveyRun) bool {
	for _, b := range run.verdict.Brokers {
		if b.Up != sv.peers.Dependable(b.ID) || (b.Up && sv.peers.LinkChanged(b.ID, run.began)) {
			return true
		}
	}
	return false
}

// Run runs the surveys that callers wait for, until ctx ends.
func (sv *Surveyor) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-sv.wanted:
		}
		sv.mu.Lock()
		run := sv.next
		sv.next = nil
		sv.mu.Unlock()
		run.began = time.Now()
		var err error
		if run.verdict, err = sv.surveyCluster(ctx); err != nil {
			run.verdict = unknownVerdict(err.Error())
		}
		sv.probe.record(run.verdict, sv.seemsOutOfSync())
		sv.mu.Lock()
		sv.last = run
		sv.mu.Unlock()
		close(run.done)
	}
}
