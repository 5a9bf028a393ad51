package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// MovePlan is a validated set of moves. Reassignments, rebalances and decommissions each make one before they change
// anything, in the commands and in the console.
type MovePlan struct {
	Moves     []Move    `json:"moves"`
	Warnings  []string  `json:"warnings,omitempty"`
	Throttler Throttler `json:"-"`
	// RaisesThrottle is true if the plan lets a running move copy faster.
	RaisesThrottle bool `json:"-"`

	keepFactor bool
	// candidates lists the possible targets if the controller chooses them, so that Moves is only a prediction.
	candidates []int32
}

// Review plans a rebalance and validates it, with a throttle of rate bytes per second.
func (o *PlanOptions) Review(ctx context.Context, adm Client, rate int64) (plan.Plan, *MovePlan, error) {
	topics, err := MatchTopics(ctx, adm, o.Topics, o.Regex)
	if err != nil {
		return plan.Plan{}, nil, err
	}
	o.Topics, o.Regex = topics, false
	p := &MovePlan{Throttler: Throttler{Rate: rate}}
	if o.Measure > 0 {
		o.rates, err = measureTraffic(ctx, adm, o.Measure)
		o.Measured = err == nil
		if err != nil {
			p.Warnings = append(p.Warnings, "the traffic is unknown, so the plan does not balance it: "+err.Error())
		}
	}
	v, err := viewForMoves(ctx, adm, nil)
	if err != nil {
		return plan.Plan{}, nil, err
	}
	made, err := o.Plan(v)
	if err != nil {
		return made, nil, err
	}
	p.Moves = movesOf(made.Moves)
	if down := except(v.down(), o.Exclude); len(down) > 0 {
		p.Warnings = append(p.Warnings, BrokersText(down)+agree(len(down), " is", " are")+" down, so the plan "+
			"balances only the other brokers; rebalance again when all are up")
	}
	if len(made.Cramped) > 0 {
		p.Warnings = append(p.Warnings, "the replicas stay unbalanced, because there is no room for more on "+
			BrokersText(made.Cramped))
	}
	if len(made.Busy) > 0 {
		p.Warnings = append(p.Warnings, "the traffic of "+BrokersText(made.Busy)+" stays above the tolerance: "+
			"no further move was found that clearly lowers it and keeps the racks, replicas and bytes balanced")
	}
	return made, p, p.review(ctx, adm, v)
}

// LowersFactor reports whether any partition ends with fewer replicas.
func (p *MovePlan) LowersFactor() bool {
	return slices.ContainsFunc(p.Moves, func(m Move) bool { return m.ToFactor < m.FromFactor })
}

// TopicsText names the first few topics of the plan.
func (p *MovePlan) TopicsText() string { return humanize.List(topicsOfMoves(p.Moves), 3) }

// Summary describes what the plan copies and changes, in one line.
func (p *MovePlan) Summary() string {
	var costly []plan.Move
	resized := map[string]int{}
	for _, m := range p.Moves {
		if m.To == nil {
			return humanize.Plural(len(p.Moves), "move") + " to cancel"
		}
		if m.FromFactor != m.ToFactor {
			resized[m.FactorText()]++
		}
		if len(m.Added) > 0 || m.reorders() {
			costly = append(costly, plan.Move{Added: m.Added, Bytes: m.Bytes})
		}
	}
	parts := []string{cmp.Or(CostText(costly), "nothing to copy")}
	for _, change := range sortedKeys(resized) {
		parts = append(parts, "replication factor "+change+" for "+humanize.Plural(resized[change], "partition"))
	}
	return strings.Join(parts, "; ")
}

// Rollback returns the moves that undo the plan. A partition that was already moving returns to that move's target.
func (p *MovePlan) Rollback() []Move {
	back := make([]Move, len(p.Moves))
	for i, m := range p.Moves {
		back[i] = Move{Topic: m.Topic, Partition: m.Partition, From: m.To, To: m.state.target()}
	}
	return back
}

// WarnOfRollback adds a warning if Rollback does not restore the replicas that partitions have now.
func (p *MovePlan) WarnOfRollback() {
	p.warn("the rollback plan has the target of the running move of %s, not the replicas before that move; "+
		"to return to those, cancel the move", p.where((*Move).InProgress))
}

// Recheck validates the plan again after a pause, such as a question to the user.
func (p *MovePlan) Recheck(ctx context.Context, adm Client) error {
	v, err := viewAssignments(ctx, adm, topicsOfMoves(p.Moves))
	if err != nil {
		return err
	}
	states := v.byName()
	for _, m := range p.Moves {
		s := states[m.Name()]
		if s == nil || !slices.Equal(s.target(), m.state.target()) {
			return fmt.Errorf("%s was moved or deleted since the plan was made; nothing was changed", m.Name())
		}
	}
	return (&MovePlan{Moves: slices.Clone(p.Moves)}).check(v)
}

// Start sets the throttle and submits all moves.
//
// The protocol has no atomic request, so a broker may still reject a move, for example because its target has just
// failed. The accepted moves then continue: some may already be complete, so cancelling could not restore the earlier
// state either. The error says how many there are.
func (p *MovePlan) Start(ctx context.Context, adm Client) error {
	th, err := p.throttle(ctx, adm)
	if err != nil {
		return err
	}
	failed := p.submit(ctx, adm)
	if failed == nil {
		return nil
	}
	rejected := slices.DeleteFunc(slices.Clone(p.Moves), func(m Move) bool { return !isRejection(m.failure) })
	if len(rejected) == len(p.Moves) {
		return errors.Join(fmt.Errorf("%w; no partition was changed", failed), p.unthrottle(ctx, adm, th))
	}
	accepted := len(p.where(func(m *Move) bool { return m.failure == nil }))
	ended := p.where(func(m *Move) bool { return errors.Is(m.failure, kerr.NoReassignmentInProgress) })
	if accepted+len(ended) == len(p.Moves) {
		p.warn(nothingToCancel, ended)
		return nil
	}
	outcome := fmt.Errorf("the plan is incomplete: %d accepted and not undone, %d rejected, %d with an unknown "+
		"outcome; run it again to complete it", accepted, len(rejected), len(p.Moves)-accepted-len(rejected))
	return errors.Join(failed, th.forget(ctx, adm, rejected), outcome)
}

// submit sends the moves. The brokers must confirm each factor that the plan shows as unchanged, because the metadata
// may have included both the old and the new replicas of a brief move. The factor before a running move is not always
// known, so such a partition is checked only on request.
func (p *MovePlan) submit(ctx context.Context, adm Client) error {
	send := func(ctx context.Context, sameFactor bool) error {
		var moves []Move
		var positions []int
		for i, m := range p.Moves {
			if sameFactor == (p.keepFactor || (m.To != nil && m.FromFactor == m.ToFactor && !m.InProgress())) {
				moves, positions = append(moves, m), append(positions, i)
			}
		}
		err := SubmitMoves(ctx, adm, moves)
		for i, position := range positions {
			p.Moves[position] = moves[i]
		}
		return err
	}
	return errors.Join(send(kadm.ForbidAlterRf(ctx), true), send(ctx, false))
}

// throttle applies the plan's throttle. If that fails, it removes the part that was applied.
func (p *MovePlan) throttle(ctx context.Context, adm Client) (Throttle, error) {
	th, err := p.Throttler.limit(ctx, adm, p.throttled())
	if err != nil {
		return th, errors.Join(fmt.Errorf("%w; no move was started", err), p.unthrottle(ctx, adm, th))
	}
	return th, nil
}

func (p *MovePlan) unthrottle(ctx context.Context, adm Client, th Throttle) error {
	return errors.Join(th.forget(ctx, adm, p.Moves), p.Throttler.restore(ctx, adm))
}

// throttled returns the moves that the throttle must cover.
func (p *MovePlan) throttled() []Move {
	if p.candidates == nil {
		return p.Moves
	}
	moves := slices.Clone(p.Moves)
	for i := range moves {
		moves[i].To = p.candidates
	}
	return moves
}
