package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Safety says which brokers can stop now, and what would stop with each (safety rule 25, docs/design/operate.md). It
// relies only on positions that the replicas confirm after the call has begun. It takes seconds if a replica lags or a
// broker does not answer. The caller must not change the result.
func (n *Node) Safety(ctx context.Context) *api.Safety { return &n.surveys.verdict(ctx, 0).Safety }

// RecentSafety is Safety for callers that ask periodically. It waits only briefly, and in a large cluster it may return
// an earlier result.
func (n *Node) RecentSafety(ctx context.Context) *api.Safety {
	ctx, cancel := context.WithTimeout(ctx, periodicWait)
	defer cancel()
	return &n.surveys.verdict(ctx, metricReuse).Safety
}

const (
	// periodicWait is how long a scrape or a probe waits for a survey.
	periodicWait = time.Second
	// A result is reused for this long per partition, which limits the share of the CPU time that surveys take.
	metricReuse = 500 * time.Microsecond
	probeReuse  = 50 * time.Microsecond
)

// surveyor runs one survey at a time, for all callers that were waiting when it began.
type surveyor struct {
	node   *Node
	wanted chan struct{}
	probe  inSyncProbe

	mu         sync.Mutex // guards the fields below
	next, last *surveyRun // nil if nobody waits, and if none has ended
}

// surveyRun is one survey. Its other fields may be read when done is closed.
type surveyRun struct {
	done    chan struct{}
	began   time.Time
	verdict *verdict
}

func newSurveyor(n *Node) *surveyor { return &surveyor{node: n, wanted: make(chan struct{}, 1)} }

func unknownVerdict(reason string) *verdict {
	return &verdict{Safety: api.Safety{Unknown: reason}, unproven: reason}
}

// verdict returns the result of the next survey, or of the last one if it is younger than reuse for each partition.
func (s *surveyor) verdict(ctx context.Context, reuse time.Duration) *verdict {
	s.mu.Lock()
	run := s.last
	if run == nil || time.Since(run.began) >= reuse*time.Duration(run.verdict.partitions) || s.outdated(run) {
		if s.next == nil {
			s.next = &surveyRun{done: make(chan struct{})}
			signal(s.wanted)
		}
		run = s.next
	}
	s.mu.Unlock()
	select {
	case <-run.done:
		return run.verdict
	case <-ctx.Done():
	case <-s.node.ctx.Done():
	}
	return unknownVerdict("the replicas have not confirmed their positions in time")
}

// outdated reports whether a broker that worked during a survey may have failed or restarted since.
func (s *surveyor) outdated(run *surveyRun) bool {
	for _, b := range run.verdict.Brokers {
		if b.Up != s.node.dependable(b.ID) || (b.Up && s.node.linkChanged(b.ID, run.began)) {
			return true
		}
	}
	return false
}

func (s *surveyor) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wanted:
		}
		s.mu.Lock()
		run := s.next
		s.next = nil
		s.mu.Unlock()
		run.began = time.Now()
		var err error
		if run.verdict, err = s.node.surveyCluster(ctx); err != nil {
			run.verdict = unknownVerdict(err.Error())
		}
		s.probe.record(run.verdict, s.node.seemsOutOfSync())
		s.mu.Lock()
		s.last = run
		s.mu.Unlock()
		close(run.done)
	}
}
