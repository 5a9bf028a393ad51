package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// planFlags returns the flags that limit a plan.
func planFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(append([]cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Usage: "balance only this `TOPIC`, which can be a pattern"},
		base.RegexFlag(),
		&cli.StringSliceFlag{Name: "exclude", Usage: "move nothing to or from these `BROKERS`, such as 3,4"},
		&cli.IntFlag{
			Name: "tolerance", Value: operations.DefaultTolerance,
			Usage: "allowed deviation of a broker's bytes and traffic from the mean, in `PERCENT`",
		},
		&cli.DurationFlag{
			Name: "measure", Value: operations.DefaultMeasure,
			Usage: "measure the traffic for this `TIME`; 0 ignores traffic",
		},
		base.OutputFlag(),
	}, own...)...)
}

func clusterPlanCommand() *cli.Command {
	return &cli.Command{
		Name: "plan", Usage: "show the moves that would balance the cluster",
		Description: `Computes moves that balance replicas, leaders, bytes and traffic across the brokers, and that
keep the replicas of a partition in different racks where possible. Each topic is spread evenly first, and then the
totals are balanced. With --topic, only that topic is balanced. Brokers that are down or drained are left alone.
Disks of different sizes are filled in proportion to their sizes, and no disk gets more than it has room for.

CLIENTS is what clients write to and read from the partitions that a broker leads, and WRITES is what all its replicas
store. Measure for longer if the load comes in bursts. Differences below 1 GiB and 32 KiB/s are always tolerated.

Nothing is changed. To apply the plan, use balsa cluster rebalance, or pass the --out file to balsa partition reassign.
The column WHY gives the reason for each move:

  leaving   a broker is being decommissioned
  racks     replicas share a rack
  replicas  a broker has more replicas than others
  topics    a broker has more replicas of one topic
  bytes     a broker has more bytes
  leaders   a broker leads more partitions; nothing is copied
  traffic   a broker is busier; a busy partition trades places with a quiet one

Examples:
  balsa cluster plan
  balsa cluster plan --topic orders --exclude 4 --out plan.json`,
		Flags: planFlags(outFlag()),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(_ context.Context, adm operations.Client) error {
				made, p, err := reviewRebalance(c, adm, &o, 0)
				if err != nil {
					return err
				}
				return presentRebalance(c, made, p, len(p.Moves))
			})
		},
	}
}

func readPlanOptions(c *cli.Context) (o operations.PlanOptions, err error) {
	o.Topics, o.Regex, o.Measure = c.StringSlice("topic"), c.Bool("regex"), c.Duration("measure")
	if o.Measure < 0 || o.Measure > time.Hour {
		return o, base.Usagef("--measure must be 0 to 1h, not %s", o.Measure)
	}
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

// reviewRebalance makes the plan. The measurement does not count towards --timeout.
func reviewRebalance(
	c *cli.Context, adm operations.Client, o *operations.PlanOptions, rate int64,
) (plan.Plan, *operations.MovePlan, error) {
	if o.Measure > 0 && base.IsTerminal(c.App.ErrWriter) {
		base.Notef(c, "measuring the traffic for up to %s", o.Measure)
	}
	ctx, cancel := context.WithTimeout(c.Context, o.Measure+c.Duration("timeout"))
	defer cancel()
	return o.Review(ctx, adm, rate)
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
	switch {
	case len(p.Moves) > 0:
	case slices.ContainsFunc(p.Before, func(l plan.Load) bool { return l.Down }):
		fmt.Fprintln(w, "nothing needs to move between the brokers that are up")
	case len(p.Cramped) > 0:
		fmt.Fprintln(w, "the cluster is balanced as far as its disks have room: nothing can move")
	case len(p.Busy) > 0:
		fmt.Fprintln(w, "the cluster is balanced, except for its traffic: nothing needs to move")
	default:
		fmt.Fprintln(w, "the cluster is balanced: nothing needs to move")
	}
	fmt.Fprintln(w)
	header := []string{"BROKER", "REPLICAS", "PREFERRED", "BYTES", "CLIENTS", "WRITES"}
	return base.PrintTable(w, header, balanceRows(p.Before, p.After))
}

func balanceRows(before, after []plan.Load) (rows [][]string) {
	cells := func(l plan.Load) []string {
		clients, writes := "unknown", "unknown"
		if l.Traffic != nil {
			clients, writes = humanize.Bytes(l.Traffic.Clients)+"/s", humanize.Bytes(l.Traffic.Writes)+"/s"
		}
		broker := fmt.Sprint(l.Broker)
		if l.Down {
			broker += " (down)"
		}
		return []string{broker, fmt.Sprint(l.Replicas), fmt.Sprint(l.Leaders), humanize.Bytes(l.Bytes), clients, writes}
	}
	for i := range before {
		row := cells(before[i])
		for k, cell := range cells(after[i]) {
			if cell != row[k] {
				row[k] += " -> " + cell
			}
		}
		rows = append(rows, row)
	}
	return rows
}

func clusterRebalanceCommand() *cli.Command {
	return &cli.Command{
		Name: "rebalance", Usage: "move replicas and leaders to balance the cluster",
		Description: `Shows the plan (see balsa cluster plan), asks for confirmation, and executes it as
reassignments, a few partitions at a time. Clients keep working throughout. You can interrupt the command at any time.
Moves in progress continue, and the next run computes a new plan. Cancelling one of its moves stops the rebalance.

The command returns when the last move has started. With --wait, it returns when all moves are complete and the
preferred replicas lead. It plans again if the cluster has changed by then; --out and --save-rollback cover only the
first plan. The command waits without a limit, unless --timeout is given.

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
			if err := checkMaxMoves(c); err != nil {
				return err
			}
			if base.JSONOutput(c) && !c.Bool("yes") && !c.Bool("dry-run") && !base.ShouldPrompt(c) {
				return base.Usagef("-o json cannot ask for confirmation, so --yes is needed")
			}
			rate, err := throttleRate(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(_ context.Context, adm operations.Client) error {
				return rebalance(c, adm, &o, rate)
			})
		},
	}
}

func rebalance(c *cli.Context, adm operations.Client, o *operations.PlanOptions, rate int64) error {
	made, p, err := reviewRebalance(c, adm, o, rate)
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
	r := newRebalancer(c, adm, p)
	r.Options, r.Wait, r.Confirmed = o, c.Bool("wait"), !c.Bool("yes")
	r.Follow(made)
	ctx, cancel := waitContext(c)
	defer cancel()
	return finishThrottle(c, adm, &r.Throttler, r.Timeout, r.Run(ctx))
}
