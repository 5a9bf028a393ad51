package cluster

import (
	"cmp"
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/operations"
)

func partitionReassignCommand() *cli.Command {
	return &cli.Command{
		Name: "reassign", Usage: "move partitions, or change their replication factor",
		ArgsUsage: "[TOPIC[:PARTITION]...]",
		Description: `Makes a plan, validates all of it, shows it and starts it. At a terminal, a plan that lowers a
replication factor asks first. Old replicas are removed only after the new ones have caught up. Clients keep working
throughout. A reassignment survives broker crashes, and can be cancelled until it completes.

--to lists every replica, so its length is the new replication factor. For a whole topic the order rotates, which
spreads the leaders. --spread keeps the factor, and balances replicas and leaders over the named brokers and their
racks. --replication-factor only adds or removes replicas, unless it is combined with --spread.

--throttle never limits in-sync replicas. It must exceed the producers' write rate, or the new replicas never catch up.
Without a plan, it changes the limit of the running reassignments. A partition's throttle ends with its move. The
brokers' rate settings remain until --wait restores their earlier values, or --remove-throttle removes them.

For a partition that is already moving, --save-rollback saves the target of that move, whereas --cancel returns to the
replicas before it. Only balsa cluster decommission --cancel reverts the moves of a decommission.

Files have the format of kafka-reassign-partitions.sh:

  {"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2,3]}]}

Examples:
  balsa partition reassign orders:3 --to 2,3,4 --throttle 50MB --wait
  balsa partition reassign orders --replication-factor 3
  balsa partition reassign orders --spread 1,2,3,4 --dry-run --out plan.json
  balsa partition reassign --file plan.json --save-rollback undo.json
  balsa partition reassign --file plan.json --verify
  balsa partition reassign --file plan.json --cancel
  balsa partition reassign --cancel  # all reassignments
  balsa partition reassign --throttle 100MB  # change the current limit
  balsa partition reassign --remove-throttle`,
		Flags: base.ClientFlags(moveFlags(
			&cli.StringFlag{Name: "to", Usage: "target `BROKERS`, preferred leader first, such as 2,3,4"},
			&cli.StringFlag{Name: "spread", Usage: "balance the replicas over these `BROKERS`"},
			&cli.IntFlag{
				Name: "replication-factor", Aliases: []string{"r"}, DefaultText: "unchanged",
				Usage: "give each partition this `NUMBER` of replicas",
			},
			&cli.StringFlag{Name: "file", Usage: "`FILE` with a JSON plan, or - for standard input"},
			&cli.BoolFlag{Name: keepFactorFlag, Usage: "reject a plan that changes a replication factor"},
			&cli.BoolFlag{Name: "verify", Usage: "only compare the cluster with --file; exit with 6 if it differs"},
			&cli.BoolFlag{Name: "cancel", Usage: "cancel and return to the previous replicas"},
			&cli.BoolFlag{Name: "remove-throttle", Usage: "remove all replication throttles"},
			&cli.BoolFlag{Name: "wait", Usage: "wait until the partitions are on their targets, and show progress"},
			base.OutputFlag(),
		)...),
		Action: partitionReassign,
	}
}

const keepFactorFlag = "disallow-replication-factor-change"

func partitionReassign(c *cli.Context) error {
	if err := checkReassignFlags(c); err != nil {
		return err
	}
	request, err := readMoveRequest(c)
	if err != nil {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		makePlan := request.Plan
		switch {
		case c.Bool("remove-throttle"):
			return removeThrottle(ctx, c, adm)
		case c.Bool("verify"):
			return verifyPlan(c, adm, request.Moves)
		case c.Bool("cancel"):
			makePlan = request.PlanCancellation
		case len(request.Moves)+len(request.Partitions) == 0:
			return changeThrottle(ctx, c, adm, request.Rate)
		}
		p, err := makePlan(ctx, adm)
		if err != nil {
			if base.JSONOutput(c) && p != nil && len(p.Moves) > 0 && p.Moves[0].Error != "" {
				return errors.Join(err, base.PrintJSON(c.App.Writer, p.Moves))
			}
			return err
		}
		return executePlan(c, adm, p)
	})
}

// checkReassignFlags rejects combinations in which a flag or argument would have no effect.
func checkReassignFlags(c *cli.Context) error {
	target := firstGiven(c, "to", "file", "spread", "replication-factor")
	ofPlans := []string{"to", "spread", "replication-factor", keepFactorFlag, "out", "save-rollback"}
	hasFile, hasArguments := c.String("file") != "", c.Args().Present()
	switch {
	case hasFile && hasArguments, target != "" && !hasFile && !hasArguments:
		return base.Usagef("give the partitions either as arguments (TOPIC or TOPIC:PARTITION) or in --file")
	case c.Bool("verify") && !hasFile:
		return base.Usagef("--verify needs the plan in --file")
	case c.Bool("verify"):
		return refuseWith(c, "verify", append(ofPlans, "cancel", "throttle", "remove-throttle")...)
	case c.Bool("cancel"):
		return refuseWith(c, "cancel", append(ofPlans, "throttle", "remove-throttle")...)
	case c.Bool("remove-throttle") && c.String("throttle") != "":
		return refuseWith(c, "remove-throttle", "throttle")
	case c.Bool("remove-throttle"), target == "" && c.String("throttle") != "":
		if hasFile || hasArguments || firstGiven(c, ofPlans...) != "" {
			return base.Usagef("--remove-throttle, and --throttle without a plan, apply to all running reassignments " +
				"and accept no partitions or other actions")
		}
	case target == "":
		return base.Usagef("specify one of --to, --spread, --replication-factor, --file and --cancel")
	case target == "to":
		return refuseWith(c, target, "file", "spread", "replication-factor")
	case target == "file":
		return refuseWith(c, target, "spread", "replication-factor")
	case c.IsSet("replication-factor") && c.Int("replication-factor") < 1:
		return base.Usagef("--replication-factor must be at least 1")
	}
	return nil
}

func readMoveRequest(c *cli.Context) (*operations.MoveRequest, error) {
	to, toErr := operations.NodeIDs("--to", c.String("to"))
	spread, spreadErr := operations.NodeIDs("--spread", c.String("spread"))
	rate, rateErr := throttleRate(c)
	r := &operations.MoveRequest{
		Partitions: c.Args().Slice(), To: to, Spread: spread, Factor: c.Int("replication-factor"),
		KeepFactor: c.Bool(keepFactorFlag), Rate: rate,
	}
	err := cmp.Or(toErr, spreadErr, rateErr)
	if file := c.String("file"); file != "" && err == nil {
		r.Moves, err = readMoves(c, file)
	}
	return r, err
}

func executePlan(c *cli.Context, adm operations.Client, p *operations.MovePlan) error {
	err := presentPlan(c, p, len(p.Moves), c.App.Writer, c.App.ErrWriter)
	if err != nil {
		return err
	}
	asks := p.LowersFactor() && base.ShouldPrompt(c)
	if asks {
		if ok, err := base.ConfirmOn(c, c.App.ErrWriter, "Continue?"); !ok || err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	if asks {
		if err := p.Recheck(ctx, adm); err != nil {
			return err
		}
	}
	if !c.Bool("dry-run") {
		shown := len(p.Warnings)
		err = p.Start(ctx, adm)
		printPlanWarnings(c, p.Warnings[shown:])
	}
	if base.JSONOutput(c) {
		err = errors.Join(err, base.PrintJSON(c.App.Writer, p.Moves))
	}
	if err == nil {
		err = waitIfAsked(c, adm, p.Moves)
	}
	return finishThrottle(c, adm, &p.Throttler, c.Duration("timeout"), err)
}
