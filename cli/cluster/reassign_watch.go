package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func partitionReassignmentsCommand() *cli.Command {
	return &cli.Command{
		Name: "reassignments", Usage: "show the reassignments in progress",
		Description: `--watch waits without a limit, unless --timeout is given.

Examples:
  balsa partition reassignments
  balsa partition reassignments --watch  # with rates and remaining time
  balsa partition reassignments --watch -o json  # one JSON line per second`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh every second until all are complete"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				if c.Bool("watch") {
					ctx, cancel := waitContext(c)
					defer cancel()
					return watchReassignments(ctx, c, adm, nil)
				}
				states, err := operations.Reassigning(ctx, adm)
				if err != nil {
					return err
				}
				var meter operations.ProgressMeter
				now := meter.Update(states, time.Now())
				operations.AddThrottles(ctx, adm, now)
				return base.ShowText(c, now, func(w io.Writer) error {
					if len(now) == 0 {
						_, err := fmt.Fprintln(w, "no reassignment is under way")
						return err
					}
					return printProgress(w, now)
				})
			})
		},
	}
}

// waitContext returns the context of a wait for moves. It ends after --timeout only if that flag is given, because the
// default is meant for single requests.
func waitContext(c *cli.Context) (context.Context, context.CancelFunc) {
	if !c.IsSet("timeout") {
		return context.WithCancel(c.Context)
	}
	return context.WithTimeoutCause(c.Context, c.Duration("timeout"), base.Errorf(base.ExitFailed,
		"not finished after %s; the moves that have started continue", c.Duration("timeout")))
}

// waitIfAsked waits for all reassignments if --wait is given.
func waitIfAsked(c *cli.Context, adm operations.Client) error {
	if !c.Bool("wait") || c.Bool("dry-run") {
		return nil
	}
	ctx, cancel := waitContext(c)
	defer cancel()
	return watchReassignments(ctx, c, adm, nil)
}

// watchReassignments shows the progress until the moves have reached their targets. If moves is nil, it watches every
// reassignment.
func watchReassignments(ctx context.Context, c *cli.Context, adm operations.Client, moves []operations.Move) error {
	w := newMoveWatch(c, adm, moves)
	if err := operations.AwaitMoves(ctx, adm, moves, c.Duration("timeout"), w.report); err != nil {
		if c.Context.Err() != nil {
			base.Notef(c, "the moves continue; see %s", base.CommandFormatter(c)("partition reassignments"))
		}
		return err
	}
	if w.live != nil {
		w.live.draw("")
	}
	if c.String("spread") != "" {
		remaining, err := operations.AwaitLeaders(ctx, adm, moves)
		if err != nil {
			return err
		}
		if remaining > 0 {
			base.Notef(c, "warning: the preferred replica does not lead in %s; see balsa partition elect-leader",
				humanize.Plural(remaining, "partition"))
		}
	}
	return base.ShowText(c, []operations.Progress{}, func(out io.Writer) error {
		_, err := fmt.Fprintln(out, "all reassignments are done")
		return err
	})
}

// verifyPlan compares the cluster with a plan, and fails unless every move is complete. With --wait, it first waits for
// the moves in progress.
func verifyPlan(c *cli.Context, adm operations.Client, moves []operations.Move) error {
	if c.Bool("wait") {
		silent := func(context.Context) error { return nil }
		ctx, cancel := waitContext(c)
		defer cancel()
		err := operations.AwaitMoves(ctx, adm, moves, c.Duration("timeout"), silent)
		late := ctx.Err() != nil && c.Context.Err() == nil
		if err != nil && !late && !errors.Is(err, operations.ErrOffTarget) {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	all, err := operations.VerifyMoves(ctx, adm, moves)
	if err != nil {
		return err
	}
	var rows [][]string
	var offline []string
	incomplete := 0
	for _, s := range all {
		rows = append(rows,
			[]string{s.Topic, strconv.Itoa(int(s.Partition)), humanize.Ints(s.Replicas), humanize.Ints(s.To), s.Status})
		if s.Status != operations.MoveComplete {
			incomplete++
		}
		if len(s.Offline) > 0 {
			offline = append(offline, fmt.Sprintf("%s:%d", s.Topic, s.Partition))
		}
	}
	if len(offline) > 0 {
		printPlanWarnings(c, []string{"replicas of " + humanize.List(offline, 3) + " are offline"})
	}
	err = base.Show(c, all, []string{"TOPIC", "PARTITION", "REPLICAS", "TARGET", "STATUS"}, rows)
	if err != nil || incomplete == 0 {
		noteThrottle(c, adm)
		return err
	}
	return base.Errorf(base.ExitUnhealthy, "the plan is not complete for %d of %s",
		incomplete, humanize.Plural(len(all), "partition"))
}
