package cluster

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// planFlags returns the flags that limit a plan.
func planFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(append([]cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Usage: "balance only this `TOPIC`"},
		&cli.StringSliceFlag{Name: "exclude", Usage: "move nothing to or from these `BROKERS`, such as 3,4"},
		&cli.IntFlag{
			Name: "tolerance", Value: operations.DefaultTolerance,
			Usage: "allowed deviation of a broker's bytes from the mean, in `PERCENT`; 1 GiB is always allowed",
		},
		base.OutputFlag(),
	}, own...)...)
}

func clusterPlanCommand() *cli.Command {
	return &cli.Command{
		Name: "plan", Usage: "show the moves that would balance the cluster",
		Description: `Computes the fewest moves that balance replicas, leaders and bytes across the brokers, and that
keep the replicas of a partition in different racks where possible. Each topic is spread evenly first, and then the
totals are balanced. With --topic, only that topic is balanced. Brokers that are down or drained are left alone.

Nothing is changed. To apply the plan, use balsa cluster rebalance, or pass the --out file to balsa partition reassign.
The column WHY gives the reason for each move:

  leaving   a broker is being decommissioned
  racks     replicas share a rack
  replicas  a broker has more replicas than others
  topics    a broker has more replicas of one topic
  bytes     a broker has more bytes
  leaders   a broker leads more partitions; nothing is copied

Examples:
  balsa cluster plan
  balsa cluster plan --topic orders --exclude 4 --out plan.json`,
		Flags: planFlags(outFlag()),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				made, p, err := o.Review(ctx, adm, 0)
				if err != nil {
					return err
				}
				return presentRebalance(c, made, p, len(p.Moves))
			})
		},
	}
}

func readPlanOptions(c *cli.Context) (o operations.PlanOptions, err error) {
	o.Topics = c.StringSlice("topic")
	if o.Exclude, err = operations.NodeIDs("--exclude", strings.Join(c.StringSlice("exclude"), ",")); err != nil {
		return o, err
	}
	percent := c.Int("tolerance")
	if percent < 1 || percent > 100 {
		return o, base.Usagef("--tolerance must be 1 to 100 percent, not %d", percent)
	}
	o.Tolerance = float64(percent) / 100
	return o, nil
}

// presentRebalance is presentPlan followed by each broker's load before and after the moves.
func presentRebalance(c *cli.Context, made plan.Plan, p *operations.MovePlan, limit int) error {
	if err := presentPlan(c, p, limit, c.App.Writer, c.App.Writer); err != nil {
		return err
	}
	value := struct {
		*operations.MovePlan
		Before []plan.Load `json:"before"`
		After  []plan.Load `json:"after"`
	}{p, made.Before, made.After}
	return base.ShowText(c, value, func(w io.Writer) error { return printBalance(w, made) })
}

func printBalance(w io.Writer, p plan.Plan) error {
	if len(p.Moves) == 0 {
		fmt.Fprintln(w, "the cluster is balanced: nothing needs to move")
		return nil
	}
	fmt.Fprintln(w)
	var rows [][]string
	for i, b := range p.Before {
		a := p.After[i]
		rows = append(rows, []string{
			strconv.Itoa(int(b.Broker)), changeText(strconv.Itoa(b.Replicas), strconv.Itoa(a.Replicas)),
			changeText(strconv.Itoa(b.Leaders), strconv.Itoa(a.Leaders)), changeText(humanize.Bytes(b.Bytes), humanize.Bytes(a.Bytes)),
		})
	}
	return base.PrintTable(w, []string{"BROKER", "REPLICAS", "PREFERRED", "BYTES"}, rows)
}

func changeText(before, after string) string {
	if before == after {
		return before
	}
	return before + " -> " + after
}

func clusterRebalanceCommand() *cli.Command {
	return &cli.Command{
		Name: "rebalance", Usage: "move replicas and leaders to balance the cluster",
		Description: `Shows the plan (see balsa cluster plan), asks for confirmation, and executes it as
reassignments, a few partitions at a time. Clients keep working throughout. You can interrupt the command at any time.
Moves in progress continue, and the next run computes a new plan. Cancelling one of its moves stops the rebalance.

The command returns when the last move has started. With --wait, it returns when all moves are complete and the
preferred replicas lead. It plans again if the cluster has changed by then; --out and --save-rollback cover only the
first plan.

Examples:
  balsa cluster rebalance --wait
  balsa cluster rebalance --yes --max-moves 2 --topic orders
  balsa cluster rebalance --throttle 50MB --wait`,
		Flags: planFlags(moveFlags(
			&cli.IntFlag{
				Name: "max-moves", Value: operations.DefaultMoves,
				Usage: "number of `PARTITIONS` to copy at the same time",
			},
			&cli.BoolFlag{Name: "wait", Usage: "wait for completion"},
		)...),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			if n := c.Int("max-moves"); n < 1 || n > operations.MaxMoves {
				return base.Usagef("--max-moves must be 1 to %d, not %d", operations.MaxMoves, n)
			}
			if base.JSONOutput(c) && !c.Bool("yes") && !c.Bool("dry-run") && !base.ShouldPrompt(c) {
				return base.Usagef("-o json cannot ask for confirmation, so --yes is needed")
			}
			rate, err := throttleRate(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error { return rebalance(ctx, c, adm, &o, rate) })
		},
	}
}

func rebalance(ctx context.Context, c *cli.Context, adm operations.Client, o *operations.PlanOptions, rate int64) error {
	made, p, err := o.Review(ctx, adm, rate)
	if err != nil {
		return err
	}
	if err := presentRebalance(c, made, p, listedMoves(c, p)); err != nil || c.Bool("dry-run") {
		return err
	}
	if len(p.Moves) > 0 && !c.Bool("yes") {
		screen := c.App.Writer
		if base.JSONOutput(c) {
			screen = c.App.ErrWriter
		}
		if ok, err := base.ConfirmOn(c, screen, "Continue?"); !ok || err != nil {
			return err
		}
	}
	r := &operations.Rebalancer{
		Adm: adm, Options: o, Out: c.App.Writer, Warnings: c.App.ErrWriter, Limit: c.Int("max-moves"),
		Throttler: p.Throttler, Wait: c.Bool("wait"), Timeout: c.Duration("timeout"),
	}
	if base.JSONOutput(c) {
		r.Out = io.Discard
	}
	r.Follow(made)
	return finishThrottle(c, adm, &r.Throttler, r.Timeout, r.Run(c.Context))
}
