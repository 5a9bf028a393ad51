package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func clusterRebalanceCommand() *cli.Command {
	return &cli.Command{
		Name: "rebalance", Usage: "move replicas and leaders until the cluster is even", ArgsUsage: "",
		Description: "Shows the plan (see balsa cluster plan), asks, and carries it out as reassignments, a few partitions at a time. Clients go on\n" +
			"meanwhile. It may be interrupted at any time: what is under way goes on, and the next run plans anew. It returns when\n" +
			"the last move has begun; with --wait when all are done and the preferred replicas lead.\n\n" +
			"Examples:\n" +
			"  balsa cluster rebalance --wait\n" +
			"  balsa cluster rebalance --yes --max-moves 2 --topic orders\n" +
			"  balsa cluster rebalance --throttle 50MB --wait     see balsa partition reassign",
		Flags: planFlags(
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the plan, and move nothing"},
			&cli.IntFlag{Name: "max-moves", Value: operations.DefaultMoves, Usage: "`PARTITIONS` that are copied at the same time"},
			&cli.StringFlag{Name: "throttle", Usage: "copy at most `BYTES` per second to and from each broker: 50MB"},
			&cli.BoolFlag{Name: "wait", Usage: "wait until it is done"},
		),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			if n := c.Int("max-moves"); n < 1 || n > operations.MaxMoves {
				return usagef("--max-moves is 1 to %d, not %d", operations.MaxMoves, n)
			}
			if jsonOutput(c) && !c.Bool("yes") && !c.Bool("dry-run") {
				return usagef("with -o json nobody is asked: --yes is needed")
			}
			var rate int64
			if text := c.String("throttle"); text != "" {
				if rate, err = operations.ParseRate(text); err != nil {
					return err
				}
			}
			return withAdmin(c, func(ctx context.Context, adm operations.Client) error { return rebalance(ctx, c, adm, &o, rate) })
		},
	}
}

func rebalance(ctx context.Context, c *cli.Context, adm operations.Client, o *operations.PlanOptions, rate int64) error {
	v, err := operations.ViewCluster(ctx, adm)
	if err != nil {
		return err
	}
	p, err := o.Plan(v)
	if err != nil {
		return err
	}
	w := c.App.Writer
	if jsonOutput(c) {
		if err := printJSON(w, p); err != nil {
			return err
		}
		w = io.Discard
	} else if err := printMoves(w, p, maxListed); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return nil
	}
	if len(p.Moves) > 0 && !c.Bool("yes") {
		if ok, err := confirm(c, "Continue?"); !ok || err != nil {
			return err
		}
	}
	r := &operations.Rebalancer{
		Adm: adm, Options: o, Out: w, Warnings: c.App.ErrWriter, Limit: c.Int("max-moves"), Rate: rate, Wait: c.Bool("wait"), Timeout: c.Duration("timeout"),
	}
	r.Follow(p)
	if err := r.Run(c.Context); err != nil || !c.Bool("wait") || len(r.Throttled) == 0 {
		if len(r.Throttled) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "The rate stays set on brokers %s until balsa partition reassign --remove-throttle.\n", words.Ints(r.Throttled))
		}
		return err
	}
	last, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return operations.EndThrottle(last, c.App.ErrWriter, adm, r.Throttled)
}
