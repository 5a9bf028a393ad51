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

// Decommission is the plan for removing brokers. The controller chooses each target when that move starts, so the
// targets can differ if the cluster changes.
type Decommission struct {
	api.BrokerState                    // of the first broker
	Brokers         []*api.BrokerState `json:"brokers"` // before the decommission
	MovePlan
}

// PlanDecommission predicts and validates the moves that empty one or more brokers, with a throttle of rate bytes per
// second.
func PlanDecommission(ctx context.Context, adm Client, brokers []int32, rate int64) (*Decommission, error) {
	if len(brokers) == 0 {
		return nil, Invalid("no broker is named")
	}
	states, err := OnBrokers(ctx, adm.API(), brokers, api.Inspect)
	if err != nil {
		return nil, err
	}
	d := &Decommission{BrokerState: *states[0], Brokers: states}
	d.MovePlan = MovePlan{Moves: []Move{}, Throttler: Throttler{Rate: rate, removes: brokers}}
	v, err := viewForMoves(ctx, adm, nil)
	if err != nil {
		return nil, err
	}
	for _, n := range v.Nodes {
		if !d.removes(n.ID) && !n.Drained && !n.Leaving {
			d.candidates = append(d.candidates, n.ID)
		}
	}
	stuck := d.predict(v)
	switch {
	case d.Begun():
		d.warn("no broker can take the replica of %s", stuck)
	case len(d.candidates) == 0:
		return nil, fmt.Errorf("%s %s not drained: no broker would be left",
			BrokersText(brokers), agree(len(brokers), "is the last one that is", "are the last ones that are"))
	case len(stuck) > 0:
		return nil, fmt.Errorf("%s cannot be decommissioned: every broker that is alive and not drained "+
			"already has a replica of %s. Add a broker, or use balsa partition reassign --replication-factor",
			BrokersText(brokers), humanize.List(stuck, 3))
	}
	if !d.Begun() {
		var running []string
		for i := range v.Partitions {
			if s := &v.Partitions[i]; s.Moving && slices.ContainsFunc(s.Replicas, d.removes) {
				running = append(running, s.Name())
			}
		}
		d.warn("the running move of %s becomes part of the decommission, and is cancelled with it", running)
	}
	for _, s := range states {
		d.warnOfOmissions(s)
	}
	return d, d.review(ctx, adm, v)
}

func (d *Decommission) removes(broker int32) bool {
	return slices.Contains(d.Throttler.removes, broker)
}

// warnOfOmissions reports the replicas of a broker that the plan does not move.
func (d *Decommission) warnOfOmissions(s *api.BrokerState) {
	covered := len(d.where(func(m *Move) bool { return slices.Contains(m.From, s.Broker) }))
	if !isLeavingOrGone(s) && covered < s.Replicas-s.Moving {
		d.Warnings = append(d.Warnings, fmt.Sprintf("the plan and its throttle cover only %d of %s, because they "+
			"omit topics that you may not describe", covered, humanize.Plural(s.Replicas, "replica")))
	}
	if s.Temporary > 0 {
		d.Warnings = append(d.Warnings, humanize.Plural(s.Temporary, "temporary queue")+" will be deleted")
	}
}

// predict adds the moves, and returns the partitions with a replica that no other broker can take.
func (d *Decommission) predict(v *View) (stuck []string) {
	placer := plan.NewPlacer(v.forPlanner(d.removes))
	for i := range v.Partitions {
		s := &v.Partitions[i]
		if !slices.ContainsFunc(s.Replicas, d.removes) || v.temporary[s.Topic] {
			continue
		}
		p, steps, ok := s.forPlanner(), 0, true
		for _, id := range s.target() {
			if ok && d.removes(id) {
				p.Replicas, ok = placer.Replace(p, id)
				steps++
			}
		}
		if !ok {
			stuck = append(stuck, s.Name())
			continue
		}
		m := Move{Topic: s.Topic, Partition: s.Partition, From: s.Replicas, To: p.Replicas}
		// The controller replaces one replica of a partition at a time.
		m.queued = steps > 1 || (s.Moving && steps > 0) || slices.ContainsFunc(m.To, v.isLeaving)
		d.Moves = append(d.Moves, m)
	}
	return stuck
}

func isLeavingOrGone(s *api.BrokerState) bool {
	return s.State == api.StateDecommissioning || s.State == api.StateDecommissioned
}

// Begun reports whether earlier requests have already started the decommission of every broker.
func (d *Decommission) Begun() bool {
	return !slices.ContainsFunc(d.Brokers, func(s *api.BrokerState) bool { return !isLeavingOrGone(s) })
}

// Start sets the throttle, and asks the controller to empty and remove the brokers.
func (d *Decommission) Start(ctx context.Context, adm Client) ([]*api.BrokerState, error) {
	th, err := d.throttle(ctx, adm)
	if err != nil {
		return nil, err
	}
	states, err := OnBrokers(ctx, adm.API(), d.Throttler.removes, api.Decommission)
	// After any other error, a decommission may have started, and must stay throttled.
	refusal, ok := errors.AsType[*api.Error](err)
	if ok && refusal.Status < http.StatusInternalServerError && len(states) == 0 {
		return nil, errors.Join(err, d.unthrottle(ctx, adm, th))
	}
	return states, err
}
