package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

func clusterDecommissionCommand() *cli.Command {
	return &cli.Command{
		Name: "decommission", Usage: "move all replicas off brokers and remove them from the cluster",
		ArgsUsage: "BROKER...",
		Description: `Shows the plan, and asks for confirmation at a terminal. The controller then drains the broker
and moves its replicas, balsa.decommission.moves partitions at a time, or more if they are small and sleep. Each replica
moves to a broker that has room for it: in the rack with the fewest replicas of its partition, and there to the broker
with the fewest replicas for the size of its disk. The targets can differ from the plan if the cluster changes. When the
broker has no replicas and no vote in the controller quorum, it is unregistered and you can stop it.

The operation survives crashes of any broker, and also works for a broker that is permanently down. The broker cannot
rejoin with its old data directory, but its ID can be reused with an empty one.

Name all brokers that must leave in one command, so that none of them receives the replicas of another.

Repeat the command to wait again or to change the throttle. The plan and the throttle need --brokers, not --http.
--cancel reverts the moves in progress. Replicas that have already moved stay where they are, unless you then pass the
--save-rollback file to balsa partition reassign.

Examples:
  balsa cluster decommission 4 --dry-run
  balsa cluster decommission 4 5 --throttle 50MB --wait
  balsa cluster decommission 4 --cancel`,
		Flags:  brokerFlags(moveFlags(&cli.BoolFlag{Name: "cancel", Usage: "cancel the decommission"})...),
		Action: clusterDecommission,
	}
}

func clusterDecommission(c *cli.Context) error {
	brokers, err := brokerArguments(c)
	if err != nil {
		return err
	}
	rate, err := throttleRate(c)
	if err != nil {
		return err
	}
	needPlan := []string{"throttle", "out", "save-rollback"}
	if flag := firstGiven(c, "cancel", "http"); flag != "" {
		if err := refuseWith(c, flag, needPlan...); err != nil {
			return err
		}
	}
	var overHTTP func(api.Client) error
	if firstGiven(c, needPlan...) == "" {
		overHTTP = func(client api.Client) error { return decommissionWithoutPlan(c, client, brokers) }
	}
	return base.WithKafkaOrHTTP(c, func(cl *kgo.Client) error {
		if c.Bool("cancel") {
			return cancelDecommission(c, operations.NewClient(cl), brokers)
		}
		return decommission(c, operations.NewClient(cl), brokers, rate)
	}, overHTTP)
}

func cancelDecommission(c *cli.Context, adm operations.Client, brokers []int32) error {
	warnOfReversals(c, adm, brokers)
	if err := decommissionWithoutPlan(c, base.Tunnel(adm.Kafka), brokers); err != nil {
		return err
	}
	noteThrottle(c, adm)
	return nil
}

// warnOfReversals names the moves that a cancellation reverts. The metadata does not record who started a move.
func warnOfReversals(c *cli.Context, adm operations.Client, brokers []int32) {
	ctx, cancel := context.WithTimeout(c.Context, operations.StatusTimeout)
	defer cancel()
	moving, _ := operations.Reassigning(ctx, adm) // The warning is optional.
	var names []string
	for i := range moving {
		if slices.ContainsFunc(moving[i].Removing, func(id int32) bool { return slices.Contains(brokers, id) }) {
			names = append(names, moving[i].Name())
		}
	}
	if len(names) > 0 {
		base.Notef(c, "warning: cancelling a decommission reverts the whole move of %s, including any earlier "+
			"reassignment or change of the replication factor that has not finished", base.ShortList(names))
	}
}

func decommission(c *cli.Context, adm operations.Client, brokers []int32, rate int64) error {
	planning, cancel := context.WithTimeout(c.Context, api.Timeout)
	defer cancel()
	d, err := operations.PlanDecommission(planning, adm, brokers, rate)
	if err != nil {
		return err
	}
	screen := c.App.ErrWriter // Scripts read the broker's state from standard output.
	if c.Bool("dry-run") {
		screen = c.App.Writer
	}
	if err := presentPlan(c, &d.MovePlan, listedMoves(c, &d.MovePlan), screen, screen); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return showUnchanged(c, d, d.Brokers)
	}
	if !d.Begun() {
		if ok, err := confirmDecommission(c, brokers); !ok || err != nil {
			return err
		}
	}
	// There is no overall deadline, because the time to set the throttle grows with the number of topics.
	states, err := d.Start(c.Context, adm)
	if err == nil {
		err = followBrokers(c, base.Tunnel(adm.Kafka), api.Decommission, states)
	}
	return finishThrottle(c, adm, &d.Throttler, api.Timeout, err)
}

// decommissionWithoutPlan cancels a decommission, or starts one when only the HTTP API is reachable.
func decommissionWithoutPlan(c *cli.Context, client api.Client, brokers []int32) error {
	action := api.Decommission
	switch {
	case c.Bool("dry-run"):
		action = api.Inspect
	case c.Bool("cancel"):
		action = api.CancelDecommission
	default:
		if ok, err := confirmDecommission(c, brokers); !ok || err != nil {
			return err
		}
	}
	states, err := operations.OnBrokers(c.Context, client, brokers, action)
	if err != nil {
		return err
	}
	if action != api.Inspect {
		return followBrokers(c, client, action, states)
	}
	if !c.Bool("cancel") {
		fmt.Fprintln(c.App.ErrWriter, "balsa: warning: the moves were not validated; that needs --brokers")
	}
	return showUnchanged(c, oneOrAll(states), states)
}

// showUnchanged ends a dry run with the brokers' current states.
func showUnchanged(c *cli.Context, value any, states []*api.BrokerState) error {
	return base.ShowText(c, value, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%snothing was changed\n", brokerLines(states))
		return err
	})
}

// confirmDecommission asks at a terminal. In a script without --yes, it only warns.
func confirmDecommission(c *cli.Context, brokers []int32) (bool, error) {
	var effects []string
	for _, id := range brokers {
		effects = append(effects,
			fmt.Sprintf("broker %d will be removed from the cluster, and cannot rejoin with its data", id))
	}
	return base.ConfirmEffects(c, effects...)
}
