package safety

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/replica"
)

// CaughtUp returns nil if the other brokers can rely on this broker's replicas, so that an orchestrator may stop one of
// them (docs/design/operate.md). The failure of another broker does not make it fail. While all is well, it sends no
// request and visits no sleeping replica.
func (sv *Surveyor) CaughtUp(ctx context.Context) error {
	if err := sv.lease.Fault(); err != nil {
		return err
	}
	probe := &sv.probe
	if probe.result() == nil && !sv.seemsOutOfSync() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, periodicWait)
	defer cancel()
	sv.verdict(ctx, probeReuse) // if the survey takes longer, a later call sees its result
	return probe.result()
}

// inSyncProbe holds the result of CaughtUp, which each survey updates.
type inSyncProbe struct {
	mu      sync.Mutex // guards the fields below
	passed  bool       // the broker has caught up once since it started
	failure string
}

// record takes the result of a survey. A broker that starts must prove that it has caught up. Afterwards it fails only
// on evidence, and only if it seems to be out of sync too, so that a short delay does not take it out of service.
func (p *inSyncProbe) record(v *verdict, seemsOutOfSync bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !p.passed:
		p.passed, p.failure = v.unproven == "", v.unproven
	case v.Unknown != "":
	case v.firstLagging && (seemsOutOfSync || p.failure != ""):
		p.failure = v.unproven
	default:
		p.failure = ""
	}
}

func (p *inSyncProbe) result() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.passed && p.failure == "" {
		return nil
	}
	return errors.New(cmp.Or(p.failure, "the replicas have not confirmed their positions yet"))
}

// seemsOutOfSync reports whether a local replica has failed, or is missing from its group's in-sync set.
func (sv *Surveyor) seemsOutOfSync() bool {
	if len(sv.replicas.Failures()) > 0 || sv.sleep.AnyLeftBehind() {
		return true
	}
	return slices.ContainsFunc(sv.replicas.Open(), func(r *replica.Local) bool {
		entry, ok := sv.leaders.Get(r.Key)
		return ok && !entry.Resigned && !locate.ListsInSync(entry, r.Self)
	})
}
