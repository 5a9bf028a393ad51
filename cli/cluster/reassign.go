package cluster

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

func partitionReassignCommand() *cli.Command {
	return &cli.Command{
		Name: "reassign", Usage: "move partitions, or change their replication factor",
		ArgsUsage: "[TOPIC[:PARTITION]...]",
		Description: `Makes a plan, validates all of it, shows it and starts it. At a terminal, a plan that lowers a
replication factor or raises the throttle of a running move asks first. Old replicas are removed only after the new
ones have caught up. Clients keep working throughout. A reassignment survives broker crashes, and can be cancelled
until it completes.

TOPIC can be a pattern such as 'order*', which skips internal topics and temporary queues, and PARTITION a list such as
0,1. With --max-moves, the command runs until it has started the last move. It waits without a limit, unless --timeout
is given.

--to lists every replica, so its length is the new replication factor. In a script, a lower one needs --yes. For a whole
topic the order rotates, which spreads the leaders. --spread keeps the factor, and balances replicas and leaders over
the named brokers and their racks. --replication-factor only adds or removes replicas, unless it is combined with
--spread.

--throttle never limits in-sync replicas. It must exceed the producers' write rate, or the new replicas never catch up.
Without a plan, it changes the limit of the running reassignments. A broker has one rate for all its moves, so a plan
changes their limit too. The settings remain until --wait restores their earlier values, or --remove-throttle removes
them. Until then they can limit later moves, of which the plan warns.

For a partition that is already moving, --save-rollback saves the target of that move, whereas --cancel returns to the
replicas before it. Only balsa cluster decommission --cancel reverts the moves of a decommission.

Files have the format of kafka-reassign-partitions.sh:

  {"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2,3]}]}

Examples:
  balsa partition reassign orders:0,3 --to 2,3,4 --throttle 50MB --wait
  balsa partition reassign 'order*' --replication-factor 3 --max-moves 5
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
			&cli.StringFlag{Name: "topics-file", Usage: "`FILE` with the topics to move, in Kafka's JSON format"},
			base.RegexFlag(),
			&cli.IntFlag{
				Name: "max-moves", DefaultText: "all", Usage: "number of `PARTITIONS` to copy at the same time",
			},
			&cli.StringFlag{Name: actionFlag, Hidden: true, Usage: "`ACTION` in Kafka's spelling, or none"},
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

const (
	keepFactorFlag = "disallow-replication-factor-change"
	// actionFlag is set by the translation of Kafka's flags. It is "none" if they name a file, but not --execute.
	actionFlag = "kafka-action"
)

func partitionReassign(c *cli.Context) error {
	if err := cmp.Or(checkReassignFlags(c), checkMaxMoves(c)); err != nil {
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
	ofPlans := []string{"to", "spread", "replication-factor", keepFactorFlag, "out", "save-rollback", "max-moves"}
	hasFile, hasArguments := c.String("file") != "", c.Args().Present() || c.String("topics-file") != ""
	switch {
	case c.String(actionFlag) == "execute" && c.String("topics-file") != "":
		return base.Usagef("--execute needs a plan; to move the topics in a file at once, use only --topics-file")
	case c.Bool("regex") && (!c.Args().Present() || c.String("topics-file") != ""):
		return base.Usagef("--regex applies only to topics that are given as arguments")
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
		KeepFactor: c.Bool(keepFactorFlag), Rate: rate, Regex: c.Bool("regex"),
	}
	err := cmp.Or(toErr, spreadErr, rateErr)
	if file := c.String("file"); file != "" && err == nil {
		r.Moves, err = readMoves(c, file)
	}
	if file := c.String("topics-file"); file != "" && err == nil {
		var topics []string
		topics, err = readTopicsFile(c, file)
		r.Partitions = append(r.Partitions, topics...)
	}
	return r, err
}

func executePlan(c *cli.Context, adm operations.Client, p *operations.MovePlan) error {
	if lacksAction(c) {
		p.Warnings = append(p.Warnings, "no action was given, so the plan is executed, whereas "+
			"kafka-reassign-partitions.sh would refuse; add --execute, --verify or --dry-run")
	}
	if err := presentPlan(c, p, len(p.Moves), c.App.Writer, c.App.ErrWriter); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return printMovesAsJSON(c, p)
	}
	if ok, err := confirmPlan(c, adm, p); !ok || err != nil {
		return err
	}
	ctx, cancel := waitContext(c)
	defer cancel()
	err := errors.Join(startPlan(ctx, c, adm, p), printMovesAsJSON(c, p))
	if err == nil && c.Bool("wait") {
		err = watchReassignments(ctx, c, adm, p.Moves)
	}
	return finishThrottle(c, adm, &p.Throttler, c.Duration("timeout"), err)
}

func lacksAction(c *cli.Context) bool {
	return c.String(actionFlag) == "none" && firstGiven(c, "dry-run", "cancel") == ""
}

func printMovesAsJSON(c *cli.Context, p *operations.MovePlan) error {
	return base.ShowText(c, p.Moves, func(io.Writer) error { return nil })
}

// confirmPlan asks before a risky plan, and then validates it again. Like other commands that delete what a pattern
// selects, it needs --yes in a script to lower the replication factor of such topics. So does --to, whose list may be
// meant to name only the new broker.
func confirmPlan(c *cli.Context, adm operations.Client, p *operations.MovePlan) (ok bool, err error) {
	patterns := c.Bool("regex") || slices.ContainsFunc(c.Args().Slice(), operations.IsPattern)
	switch {
	case patterns && p.LowersFactor() && !c.Bool("yes"):
		ok, err = base.RequireConsent(c, "this deletes replicas of topics that a pattern has selected")
	case c.String("to") != "" && p.LowersFactor() && !c.Bool("yes") && !base.ShouldPrompt(c):
		ok, err = base.RequireConsent(c, "--to lists every replica, so this deletes the others")
	case (p.LowersFactor() || p.RaisesThrottle || lacksAction(c)) && base.ShouldPrompt(c):
		ok, err = base.ConfirmOn(c, c.App.ErrWriter, "Continue?")
	default:
		return true, nil
	}
	if !ok {
		return false, err
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return true, p.Recheck(ctx, adm)
}

// startPlan returns when all moves have started. The context limits the wait between batches.
func startPlan(waiting context.Context, c *cli.Context, adm operations.Client, p *operations.MovePlan) error {
	if c.IsSet("max-moves") {
		r := newRebalancer(c, adm, p)
		err := r.RunBatches(waiting, p)
		p.Throttler = r.Throttler
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	shown := len(p.Warnings)
	err := p.Start(ctx, adm)
	printPlanWarnings(c, p.Warnings[shown:])
	return err
}
