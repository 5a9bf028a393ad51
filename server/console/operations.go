package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
)

// firstRate is how long a page waits before it takes a second sample of new reassignments. Two samples are needed to
// compute a rate and the remaining time.
const firstRate = 400 * time.Millisecond

// Operations lists the changes to the cluster that are in progress.
type Operations struct {
	Partial
	Paging
	Brokers       []BrokerChange        `json:"brokers"`
	Reassignments []operations.Progress `json:"reassignments"`
	// Rebalance is the latest rebalance that this broker's console has run, or nil.
	Rebalance *Rebalance `json:"rebalance"`
	// Throttled is true if the action remove-throttle would remove a setting.
	Throttled bool `json:"throttled"`
	// Hidden is true if the visitor may not see some topics, whose reassignments are then missing.
	Hidden bool `json:"hides_topics,omitempty"`
}

// BrokerChange is a broker with the progress of its drain or decommission.
type BrokerChange struct {
	api.BrokerState
	Address string `json:"address"`
	Drained bool   `json:"drained"`
	Leaving bool   `json:"decommissioning"`
}

// Waited returns, for up to three blocked steps of the drain or decommission, the reason why each is blocked.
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
	out := &Operations{Rebalance: v.c.moves.rebalance(), Throttled: hasThrottle(v.c.o.Node().Image())}
	out.Hidden = v.hidesTopics()
	for _, n := range view.Nodes {
		b := BrokerChange{
			Address: n.Address, Drained: n.Drained, Leaving: n.Leaving,
			Broker: n.ID,
		}
		out.note(v.local(fmt.Sprintf("/v1/brokers/%d", n.ID), &b.BrokerState))
		out.Brokers = append(out.Brokers, b)
	}
	all, err := v.progress()
	if v.seen == "" && slices.ContainsFunc(all, func(p operations.Progress) bool { return p.Left > 0 && p.PerSecond == nil }) {
		if retry.Sleep(v.ctx, firstRate) == nil {
			all, err = v.progress()
		}
	}
	v.seen = "progress"
	out.note(err)
	out.Reassignments, out.Paging, err = pageOf(v, all, rowsPerPage)
	operations.AddThrottles(v.ctx, v.adm, out.Reassignments)
	return out, err
}

// hasThrottle reports whether a broker has a throttle rate of its own, or a topic has throttled replicas.
func hasThrottle(img *meta.Image) bool {
	for id := range img.Brokers {
		own := img.BrokerConfig[id]
		if own[config.LeaderThrottledRate] != "" || own[config.FollowerThrottledRate] != "" {
			return true
		}
	}
	for t := range img.Topics() {
		if t.Configs[config.LeaderThrottledReplicas] != "" || t.Configs[config.FollowerThrottledReplicas] != "" {
			return true
		}
	}
	return false
}

func (v *visit) progress() ([]operations.Progress, error) {
	states, err := operations.Reassigning(v.ctx, v.adm)
	m := &v.c.moves
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meter.Update(states, time.Now()), err
}

// Plan lists the moves that would balance the cluster.
type Plan struct {
	Paging
	Cost   string      `json:"cost"` // a description of what the moves copy; empty if nothing has to move
	Moves  []plan.Move `json:"moves"`
	Before []plan.Load `json:"before"`
	After  []plan.Load `json:"after"`

	Warnings []string `json:"warnings,omitempty"`
	// Hidden is true if the plan leaves out topics that the visitor may not see.
	Hidden bool `json:"hides_topics,omitempty"`
}

func readPlan(v *visit) (*Plan, error) {
	options, err := v.planOptions(v.query)
	if err != nil {
		return nil, err
	}
	p, reviewed, err := options.Review(v.ctx, v.adm, 0)
	if err != nil {
		return nil, err
	}
	out := &Plan{Cost: operations.CostText(p.Moves), Before: p.Before, After: p.After, Warnings: reviewed.Warnings}
	out.Hidden = v.hidesTopics()
	out.Moves, out.Paging, err = pageOf(v, p.Moves, rowsPerPage)
	return out, err
}

// maxMeasureSeconds leaves half of viewTime for the plan itself.
const maxMeasureSeconds = 10

var measureField = field{
	name: "measure", label: "Seconds to measure the traffic", help: "At most 10; 0 ignores traffic. Empty: 5.",
}

// planOptions reads the parameters topic, exclude and measure, which work as in `balsa cluster plan`.
func (v *visit) planOptions(values url.Values) (o *operations.PlanOptions, err error) {
	if err := v.mayDescribe(); err != nil {
		return nil, err
	}
	o = &operations.PlanOptions{Topics: strings.Fields(values.Get("topic"))}
	o.Tolerance = operations.DefaultTolerance / 100.0
	seconds, err := number(values, "measure", int64(operations.DefaultMeasure/time.Second), 0, maxMeasureSeconds)
	if err != nil {
		return nil, err
	}
	o.Measure = time.Duration(seconds) * time.Second
	o.Exclude, err = operations.NodeIDs("exclude", strings.TrimSpace(values.Get("exclude")))
	return o, inField("exclude", err)
}
