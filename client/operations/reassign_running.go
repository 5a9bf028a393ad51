package operations

import (
	"context"
	"fmt"
	"slices"
)

// This file relates a plan to the moves and throttles that the cluster already has.

// copyingOf returns the partitions whose running moves copy data.
func copyingOf(ctx context.Context, adm Client, running Reassignments) ([]PartitionState, error) {
	if len(running) == 0 {
		return nil, nil
	}
	v, err := viewForMoves(ctx, adm, topicsOfMoves(running.cancellations()))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(v.Partitions, func(s PartitionState) bool { return len(s.Adding) == 0 }), nil
}

// throttlesOf returns the limits that currently apply to these moves.
func throttlesOf(ctx context.Context, adm Client, moves []PartitionState) []Progress {
	all := make([]Progress, len(moves))
	for i, s := range moves {
		all[i].PartitionState = s
	}
	AddThrottles(ctx, adm, all)
	return all
}

// warnOfNewThrottle names the running moves whose limit the plan changes. A broker has one rate for all its moves.
func (p *MovePlan) warnOfNewThrottle(ctx context.Context, adm Client, copying []PartitionState) {
	byLimit := map[string][]string{}
	for _, m := range throttlesOf(ctx, adm, copying) {
		if m.Throttle == nil || *m.Throttle != p.Throttler.Rate {
			byLimit[m.ThrottleText()] = append(byLimit[m.ThrottleText()], m.Name())
			p.RaisesThrottle = p.RaisesThrottle || (m.Throttle != nil && *m.Throttle < p.Throttler.Rate)
		}
	}
	for _, limit := range sortedKeys(byLimit) {
		p.warn(fmt.Sprintf("the plan changes the throttle of the running move of %%s from %s to %s, because a broker "+
			"has one rate for all its moves", limit, rateText(p.Throttler.Rate)), byLimit[limit])
	}
}

// warnOfOldThrottle names the moves of a plan without a throttle that existing settings will limit.
func (p *MovePlan) warnOfOldThrottle(ctx context.Context, adm Client, v *View) {
	var planned []PartitionState
	for _, m := range p.Moves {
		if len(m.Added) > 0 {
			s := *m.state
			s.Replicas, s.Adding = slices.Concat(s.Replicas, m.Added), m.Added
			planned = append(planned, s)
		}
	}
	// A large plan has many topics, whose settings are read only if they can matter.
	if len(planned) == 0 || !slices.ContainsFunc(v.Nodes, Node.mayThrottle) {
		return
	}
	byLimit := map[int64][]string{}
	for _, m := range throttlesOf(ctx, adm, planned) {
		if m.Throttle != nil {
			byLimit[*m.Throttle] = append(byLimit[*m.Throttle], m.Name())
		}
	}
	for _, limit := range sortedKeys(byLimit) {
		p.warn("an earlier throttle limits the move of %s to "+rateText(limit)+"; --throttle sets another rate, and "+
			"balsa partition reassign --remove-throttle removes it", byLimit[limit])
	}
}

// mayThrottle reports whether the broker has a throttle rate, or does not say.
func (n Node) mayThrottle() bool { return n.Throttled == nil || *n.Throttled }

// stillToReceive returns the bytes that each broker will receive from the running moves that the plan leaves alone.
func (p *MovePlan) stillToReceive(copying []PartitionState) map[int32]int64 {
	planned := map[string]bool{}
	for i := range p.Moves {
		planned[p.Moves[i].Name()] = true
	}
	others := slices.DeleteFunc(slices.Clone(copying), func(s PartitionState) bool { return planned[s.Name()] })
	return stillToCopy(others)
}
