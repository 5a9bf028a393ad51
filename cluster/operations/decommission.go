package operations

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Decommission is the plan for removing a broker. The controller chooses each target when that move starts, so the
// targets can differ if the cluster changes.
type Decommission struct {
	api.BrokerState // before the decommission
	MovePlan
}

// PlanDecommission predicts and validates the moves that empty a broker, with a throttle of rate bytes per second.
func PlanDecommission(ctx context.Context, adm Client, broker int32, rate int64) (*Decommission, error) {
	s, err := adm.API().Broker(ctx, broker, api.Inspect)
	if err != nil {
		return nil, err
	}
	d := &Decommission{*s, MovePlan{Moves: []Move{}, Throttler: Throttler{Rate: rate, removes: []int32{broker}}}}
	v, err := viewForMoves(ctx, adm, nil)
	if err != nil {
		return nil, err
	}
	for _, n := range v.Nodes {
		if n.ID != broker && !n.Drained && !n.Leaving {
			d.candidates = append(d.candidates, n.ID)
		}
	}
	stuck := d.predict(v)
	switch {
	case d.Begun():
		d.warn("no broker can take the replica of %s", stuck)
	case len(d.candidates) == 0:
		return nil, fmt.Errorf("broker %d is the last one that is not drained: no broker would be left", broker)
	case len(stuck) > 0:
		return nil, fmt.Errorf("broker %d cannot be decommissioned: every broker that is alive and not drained "+
			"already has a replica of %s. Add a broker, or use balsa partition reassign --replication-factor",
			broker, humanize.List(stuck, 3))
	case len(d.Moves) < s.Replicas-s.Moving:
		d.Warnings = append(d.Warnings, fmt.Sprintf("the plan and its throttle cover only %d of %s, because they "+
			"omit topics that you may not describe", len(d.Moves), humanize.Plural(s.Replicas, "replica")))
	}
	if s.Temporary > 0 {
		d.Warnings = append(d.Warnings, humanize.Plural(s.Temporary, "temporary queue")+" will be deleted")
	}
	return d, d.review(ctx, adm, v)
}

// predict adds the moves, and returns the partitions whose replica no other broker can take.
func (d *Decommission) predict(v *View) (stuck []string) {
	placer := plan.NewPlacer(v.forPlanner(func(id int32) bool { return id == d.Broker }))
	for i := range v.Partitions {
		s := &v.Partitions[i]
		if !slices.Contains(s.Replicas, d.Broker) || v.temporary[s.Topic] {
			continue
		}
		to, ok := s.target(), true
		if slices.Contains(to, d.Broker) {
			to, ok = placer.Replace(s.forPlanner(), d.Broker)
		}
		if ok {
			m := Move{Topic: s.Topic, Partition: s.Partition, From: s.Replicas, To: to}
			m.queued = (s.Moving && !slices.Equal(to, s.target())) || slices.ContainsFunc(to, v.isLeaving)
			d.Moves = append(d.Moves, m)
		} else {
			stuck = append(stuck, s.Name())
		}
	}
	return stuck
}

// Begun reports whether an earlier request has already started the decommission.
func (d *Decommission) Begun() bool {
	return d.State == api.StateDecommissioning || d.State == api.StateDecommissioned
}

// Start sets the throttle, and asks the controller to empty and remove the broker.
func (d *Decommission) Start(ctx context.Context, adm Client) (*api.BrokerState, error) {
	th, err := d.throttle(ctx, adm)
	if err != nil {
		return nil, err
	}
	s, err := adm.API().Broker(ctx, d.Broker, api.Decommission)
	// After any other error, the decommission may have started, and must stay throttled.
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Status < http.StatusInternalServerError {
		return nil, errors.Join(err, d.unthrottle(ctx, adm, th))
	}
	return s, err
}
