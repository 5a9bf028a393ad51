package console

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// showPlan makes a plan's moves and warnings the preview.
func (c *Change) showPlan(p *operations.MovePlan) {
	c.Columns = []string{"Partition", "From", "To", "Copies", "Factor", "Racks"}
	for _, m := range p.Moves {
		c.row(m.Name(), humanize.Ints(m.From), m.ToText(), m.BytesText(), m.FactorText(), m.RacksText())
	}
	for _, warning := range p.Warnings {
		c.Warnings = append(c.Warnings, "Warning: "+warning+".")
	}
}

// dependsOnMoves binds the confirmation to the moves of a plan, but not to their sizes.
func (c *Change) dependsOnMoves(p *operations.MovePlan) {
	c.dependsOn(len(p.Moves))
	for _, m := range p.Moves {
		c.dependsOn(m.Name(), m.From, m.To)
	}
}

// planError reports a missing permission in place of an invalid plan, as a broker does.
func (v *visit) planError(err error) error { return cmp.Or(v.mayMove("reassign"), err) }

func moveRequestOf(in url.Values) (*operations.MoveRequest, error) {
	to, toErr := operations.NodeIDs("to", in.Get("to"))
	spread, spreadErr := operations.NodeIDs("spread", in.Get("spread"))
	factor, factorErr := number(in, "replication-factor", 0, 1, math.MaxInt16)
	rate, rateErr := rateOf(in)
	return &operations.MoveRequest{
		Partitions: []string{strings.TrimSpace(in.Get("partitions"))},
		To:         to, Spread: spread, Factor: int(factor), Rate: rate,
	}, cmp.Or(inField("to", toErr), inField("spread", spreadErr), factorErr, rateErr)
}

func reassign(v *visit, in url.Values) (*Change, error) {
	r, err := moveRequestOf(in)
	if err != nil {
		return nil, err
	}
	if generated := r.Spread != nil || r.Factor > 0; generated == (r.To != nil) {
		return nil, operations.Invalid("give either the target brokers, or a spread or a replication factor")
	}
	p, err := r.Plan(v.ctx, v.adm)
	if err != nil {
		return nil, v.planError(err)
	}
	some, where := humanize.Plural(len(p.Moves), "partition"), ""
	if r.To != nil || r.Spread != nil {
		where = " to the brokers " + humanize.Ints(slices.Concat(r.To, r.Spread))
	}
	flags := flagsOf(in, "to", "spread", "replication-factor", "throttle")
	c := &Change{
		Says:    fmt.Sprintf("Move %s of %s%s: %s.", some, p.TopicsText(), where, p.Summary()),
		Command: v.command("partition reassign", r.Partitions, flags...), back: link("operations"),
		do: func() (string, error) {
			err := p.Start(v.ctx, v.adm)
			return strings.TrimSpace("The move of " + some + " has begun. " + p.Throttler.Remaining()), err
		},
	}
	c.showPlan(p)
	c.dependsOnMoves(p)
	return c, nil
}

func cancelReassignment(v *visit, in url.Values) (*Change, error) {
	r := &operations.MoveRequest{Partitions: []string{strings.TrimSpace(in.Get("partitions"))}}
	p, err := r.PlanCancellation(v.ctx, v.adm)
	if err != nil {
		return nil, v.planError(err)
	}
	some := humanize.Plural(len(p.Moves), "partition")
	c := &Change{
		Says:    fmt.Sprintf("Cancel the move of %s of %s.", some, p.TopicsText()),
		Command: v.command("partition reassign", r.Partitions, "--cancel"), back: link("operations"),
		do: func() (string, error) {
			if err := p.Start(v.ctx, v.adm); err != nil || len(p.Warnings) == 0 {
				return v.withThrottle("The move of " + some + " was cancelled."), err
			}
			return "Only some moves were cancelled. " + sentence(strings.Join(p.Warnings, "; ")), nil
		},
	}
	c.showPlan(p)
	c.dependsOnMoves(p)
	return c, nil
}

func decommission(v *visit, in url.Values) (*Change, error) {
	brokers, err := operations.NodeIDs("broker", in.Get("broker"))
	rate, other := rateOf(in)
	if err := cmp.Or(inField("broker", err), other); err != nil {
		return nil, err
	}
	d, err := operations.PlanDecommission(v.ctx, v.adm, brokers, rate)
	if err != nil {
		return nil, v.planError(err)
	}
	c := &Change{
		Says: fmt.Sprintf("Move all replicas away from %s (%s). An emptied broker is removed from the cluster. "+
			"Its data directory cannot rejoin.", operations.BrokersText(brokers), d.Summary()),
		Command: v.command("cluster decommission", []string{humanize.Ints(brokers)}, flagsOf(in, "throttle")...),
		back:    link("operations"),
		do: func() (string, error) {
			after, err := d.Start(v.ctx, v.adm)
			if err != nil {
				return "", err
			}
			var lines []string
			for _, s := range after {
				lines = append(lines, sentence(operations.BrokerLine(s)))
			}
			return strings.TrimSpace(strings.Join(append(lines, d.Throttler.Remaining()), " ")), nil
		},
	}
	c.showPlan(&d.MovePlan)
	c.dependsOn(len(d.Moves)) // The controller chooses the targets later.
	return c, nil
}

// brokersToChoose returns the brokers for a form. It ignores errors, because the form works without them.
func (v *visit) brokersToChoose() (brokers []operations.Node) {
	_ = v.run(actionTime, func() error {
		if !v.serves() {
			return errStarting
		}
		view, err := operations.ViewNodes(v.ctx, v.adm)
		if err == nil {
			brokers = view.Nodes
		}
		return err
	})
	return brokers
}

// withThrottle adds to the result of a change that a throttle remains, if one does.
func (v *visit) withThrottle(result string) string {
	return strings.TrimSpace(result + " " + operations.RemainingThrottle(v.ctx, v.adm))
}
