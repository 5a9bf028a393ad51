package console

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/service/auth"
)

var throttleField = field{name: "throttle", label: "Throttle", help: "Bytes per second to and from each broker, such as 50MB. Empty: none."}

func clusterActions() []*action {
	const section = "operations"
	ofBroker := []field{brokerParam}
	ofPartitions := field{
		name: "partitions", label: "Partitions", required: true, kind: fixed,
		help: "A topic, a pattern such as order*, or partitions such as orders:0,1.",
	}
	return []*action{
		{
			name: "drain", section: section, title: "Drain a broker", verb: "Drain", fields: ofBroker,
			prepare: onBroker(api.Drain, "Drain broker %d. It transfers the leadership of its partitions to other brokers, and keeps its replicas.", "cluster drain"),
		},
		{
			name: "undrain", section: section, title: "Undrain a broker", verb: "Undrain", fields: ofBroker,
			prepare: onBroker(api.Undrain, "Let broker %d lead partitions again.", "cluster undrain"),
		},
		{
			name: "decommission", section: section, title: "Decommission a broker", verb: "Decommission", danger: true,
			fields: []field{
				{name: "broker", label: "Broker", help: "One or several: 4,5", required: true}, throttleField,
			},
			prepare: decommission,
		},
		{
			name: "cancel-decommission", section: section, title: "Cancel a decommission", verb: "Let it stay", fields: ofBroker,
			dismiss: "Continue the decommission",
			prepare: onBroker(api.CancelDecommission, "Let broker %d stay. Moves off this broker are cancelled, even if they began before the decommission. Replicas that have already moved stay where they are.", "cluster decommission", "--cancel"),
		},
		{
			name: "reassign", section: section, title: "Move partitions", verb: "Move", prepare: reassign,
			listsBrokers: true,
			fields: []field{
				ofPartitions,
				{name: "to", label: "To the brokers", help: "One per replica, the preferred leader first: 2,3,4"},
				{name: "spread", label: "Or spread over the brokers", help: "Keeps the number of replicas: 1,2,3,4"},
				{name: "replication-factor", label: "Or set the replication factor", help: "Also with a spread."},
				throttleField,
			},
		},
		{
			name: "cancel-reassignment", section: section, title: "Cancel a reassignment", verb: "Cancel the move",
			dismiss: "Let the move continue",
			prepare: cancelReassignment, fields: []field{ofPartitions},
		},
		{name: "remove-throttle", section: section, title: "Remove the throttle", verb: "Remove", prepare: removeThrottle},
		{
			name: "rebalance", section: section, title: "Rebalance the cluster", verb: "Rebalance", prepare: rebalance,
			fields: []field{
				{name: "topic", label: "Only the topic", help: "Empty: all."},
				{name: "exclude", label: "Leave alone", help: "Brokers: 3,4"},
				{name: "max-moves", label: "Partitions at a time", help: "Empty: 10."},
				measureField,
				throttleField,
			},
		},
		{
			name: "stop-rebalance", section: section, title: "Stop the rebalance", verb: "Stop",
			dismiss: "Let the rebalance continue", prepare: stopRebalance,
		},
	}
}

// onBroker returns the prepare function for an action on a broker.
func onBroker(action api.BrokerAction, says, verb string, flags ...string) func(*visit, url.Values) (*Change, error) {
	return func(v *visit, in url.Values) (*Change, error) {
		id, err := number(in, "broker", -1, 0, math.MaxInt32)
		if err != nil {
			return nil, err
		}
		var s api.BrokerState
		if err := v.local(fmt.Sprintf("/v1/brokers/%d", id), &s); err != nil {
			return nil, err
		}
		c := &Change{
			Says: fmt.Sprintf(says, id), Command: v.command(verb, []string{fmt.Sprint(id)}, flags...), back: link("operations"),
			Columns: []string{"Broker", "State now", "Leads", "Replicas"},
			do: func() (string, error) {
				after, err := v.adm.API().Broker(v.ctx, int32(id), action)
				if err != nil {
					return "", err
				}
				return sentence(operations.BrokerLine(after)), nil
			},
		}
		if action == api.Drain {
			var safety api.Safety
			if err := v.local("/v1/safety", &safety); err != nil {
				return nil, err
			}
			c.Says += " It " + operations.StopText(new(safety.Of(int32(id)))) + "."
		}
		c.row(id, s.State, s.Leads, s.Replicas)
		c.dependsOn(s.State)
		return c, nil
	}
}

func rateOf(in url.Values) (int64, error) {
	if text := strings.TrimSpace(in.Get("throttle")); text != "" {
		rate, err := operations.ParseRate(text)
		return rate, inField("throttle", err)
	}
	return 0, nil
}

func removeThrottle(v *visit, _ url.Values) (*Change, error) {
	if err := v.require("remove-throttle", auth.OnCluster(kmsg.ACLOperationAlterConfigs)); err != nil {
		return nil, err
	}
	c := &Change{
		Says: "Remove the throttle of all topics and brokers. Moves in progress continue at full speed.", back: link("operations"),
		Command: v.command("partition reassign", nil, "--remove-throttle"),
	}
	done := "The throttle was removed."
	if !hasThrottle(v.c.o.Node().Image()) {
		c.Says = "No throttle is set, so nothing changes."
		done = "No throttle was set."
	}

	c.dependsOn() // It removes whatever throttle there is.

	// The removal runs in either case, because this broker may not know of the latest change yet.
	c.do = func() (string, error) {
		_, _, err := operations.RemoveThrottle(v.ctx, v.adm, false)
		return done, err
	}
	return c, nil
}

// mayMove checks in advance that the visitor may reassign partitions. The brokers check that permission for each
// move too, but a rebalance's moves start only after the action has returned.
func (v *visit) mayMove(action string) error {
	guard := v.c.o.Security.Guard
	if guard.Checks(v.id) &&
		!guard.Check(v.id, "console "+action, kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster, auth.ClusterName) {
		return forbidden("moving partitions needs alter on the cluster")
	}
	return nil
}

func rebalance(v *visit, in url.Values) (*Change, error) {
	limit, err := number(in, "max-moves", operations.DefaultMoves, 1, operations.MaxMoves)
	rate, other := rateOf(in)
	if err := cmp.Or(err, other, v.mayMove("rebalance")); err != nil {
		return nil, err
	}
	options, err := v.planOptions(in)
	if err != nil {
		return nil, err
	}
	if r := v.c.moves.rebalance(); r != nil && r.Running {
		return nil, errRebalancing
	}

	// The confirmation executes the moves of the preview. The Rebalancer skips those whose partitions have changed.
	p, reviewed, err := options.Review(v.ctx, v.adm, rate)
	if err != nil {
		return nil, err
	}
	if p.Moves, err = pin(v, func() ([]plan.Move, error) { return p.Moves, nil }); err != nil {
		return nil, err
	}
	flags := flagsOf(in, "exclude", "max-moves", "throttle")
	if options.Measure != operations.DefaultMeasure {
		flags = append(flags, "--measure", options.Measure.String())
	}
	for topic := range strings.FieldsSeq(in.Get("topic")) {
		flags = append(flags, "--topic", topic)
	}
	c := &Change{
		Says:    "Rebalance the cluster: " + cmp.Or(operations.CostText(p.Moves), "no replica has to move") + ". In the end the preferred replicas lead.",
		Command: v.command("cluster rebalance", nil, append(flags, "--wait")...), back: link("operations"),
		do: func() (string, error) {
			r := &operations.Rebalancer{Options: options, Limit: int(limit), Throttler: reviewed.Throttler}
			r.Confirmed = v.consent != nil
			return "The rebalance has begun. It continues when you close this page.", v.beginRebalance(r, p)
		},
	}
	c.showPlan(reviewed)
	c.Before, c.After = p.Before, p.After
	c.dependsOn(operations.CostText(p.Moves))
	if v.hidesTopics() {
		c.warn("The plan leaves out the topics that you may not see.")
	}
	return c, nil
}

func stopRebalance(v *visit, _ url.Values) (*Change, error) {
	if err := v.mayMove("rebalance"); err != nil {
		return nil, err
	}
	if r := v.c.moves.rebalance(); r == nil || !r.Running {
		return nil, errors.New("this broker is not running a rebalance")
	}
	return &Change{
		Says: "Start no further moves of the rebalance. Moves in progress continue, and the command below shows them.", back: link("operations"),
		Command: v.command("partition reassignments", nil, "--watch"),
		do: func() (string, error) {
			v.c.moves.stopRebalance()
			return v.withThrottle("The rebalance was stopped."), nil
		},
	}, nil
}
