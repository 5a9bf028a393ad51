package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/operations"
)

// firstRate is how long a page waits for a second look at reassignments that nobody has watched. Two looks give a rate and the time that is left.
const firstRate = 400 * time.Millisecond

// Operations are the changes of the cluster that are under way.
type Operations struct {
	Partial
	Paging
	Brokers       []BrokerChange        `json:"brokers"`
	Reassignments []operations.Progress `json:"reassignments"`
	// Rebalance is the last one that this broker's console has run; null: none.
	Rebalance *Rebalance `json:"rebalance"`
}

// BrokerChange is a broker, and how far its drain or decommission is.
type BrokerChange struct {
	api.BrokerState
	Address string `json:"address"`
	Drained bool   `json:"drained"`
	Leaving bool   `json:"decommissioning"`
}

// Waited says what the first partitions that cannot go on wait for.
func (b BrokerChange) Waited() (lines []string) {
	for i := range min(len(b.Waits), 3) {
		lines = append(lines, operations.WaitLine(&b.BrokerState, i))
	}
	return lines
}

func readOperations(v *visit) (*Operations, error) {
	if err := v.mayDescribe(); err != nil {
		return nil, err
	}
	view, err := operations.ViewNodes(v.ctx, v.adm)
	if err != nil {
		return nil, err
	}
	out := &Operations{Rebalance: v.c.moves.rebalance()}
	for _, n := range view.Nodes {
		b := BrokerChange{Address: n.Address, Drained: n.Drained, Leaving: n.Leaving}
		b.Broker = n.ID
		out.note(v.local(fmt.Sprintf("/v1/brokers/%d", n.ID), &b.BrokerState))
		out.Brokers = append(out.Brokers, b)
	}
	all, err := v.progress()
	if v.seen == "" && slices.ContainsFunc(all, func(p operations.Progress) bool { return p.Left > 0 && p.PerSecond == nil }) {
		select {
		case <-time.After(firstRate):
			all, err = v.progress()
		case <-v.ctx.Done():
		}
	}
	v.seen = "progress"
	out.note(err)
	out.Reassignments, out.Paging, err = pageOf(v, all, rowsOfPage)
	return out, err
}

func (v *visit) progress() ([]operations.Progress, error) {
	states, err := operations.Reassigning(v.ctx, v.adm)
	m := &v.c.moves
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meter.Look(states, time.Now()), err
}

// Plan says what would have to move so that the cluster is even.
type Plan struct {
	Paging
	Cost   string      `json:"cost"` // in words; empty: nothing has to move
	Moves  []plan.Move `json:"moves"`
	Before []plan.Load `json:"before"`
	After  []plan.Load `json:"after"`
}

func readPlan(v *visit) (*Plan, error) {
	_, p, err := v.plan(v.query)
	if err != nil {
		return nil, err
	}
	out := &Plan{Cost: operations.CostText(p.Moves), Before: p.Before, After: p.After}
	out.Moves, out.Paging, err = pageOf(v, p.Moves, rowsOfPage)
	return out, err
}

// plan makes the plan of balsa cluster plan, for the parameters topic and exclude.
func (v *visit) plan(values url.Values) (o *operations.PlanOptions, p plan.Plan, err error) {
	if err := v.mayDescribe(); err != nil {
		return nil, p, err
	}
	o = &operations.PlanOptions{Topics: strings.Fields(values.Get("topic"))}
	o.Tolerance = operations.DefaultTolerance / 100.0
	if o.Exclude, err = operations.NodeIDs("exclude", strings.TrimSpace(values.Get("exclude"))); err != nil {
		return nil, p, err
	}
	view, err := operations.ViewCluster(v.ctx, v.adm)
	if err != nil {
		return nil, p, err
	}
	p, err = o.Plan(view)
	return o, p, err
}
