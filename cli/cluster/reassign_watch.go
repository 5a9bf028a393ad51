package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func partitionReassignmentsCommand() *cli.Command {
	return &cli.Command{
		Name: "reassignments", Usage: "show the reassignments in progress",
		Description: `Examples:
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
					return watchReassignments(c, adm, nil)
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
					return printProgress(c, now)
				})
			})
		},
	}
}

const (
	watchInterval = time.Second
	// logInterval is the time between progress tables when the output is not a terminal.
	logInterval = 10 * time.Second
)

func waitIfAsked(c *cli.Context, adm operations.Client, moves []operations.Move) error {
	if !c.Bool("wait") || c.Bool("dry-run") {
		return nil
	}
	return watchReassignments(c, adm, moves)
}

// watchReassignments shows the progress until the moves have reached their targets. If moves is nil, it watches every
// reassignment.
func watchReassignments(c *cli.Context, adm operations.Client, moves []operations.Move) error {
	w := &moveWatch{c: c, adm: adm, interval: logInterval, only: map[string]bool{}}
	if base.JSONOutput(c) || base.IsTerminal(c.App.Writer) {
		w.interval = watchInterval
	}
	for _, m := range moves {
		w.only[m.Name()] = true
	}
	if moves != nil {
		w.next = time.Now().Add(w.interval) // The plan has just been printed.
	}
	if err := operations.AwaitMoves(c.Context, adm, moves, c.Duration("timeout"), w.report); err != nil {
		return err
	}
	return base.ShowText(c, []operations.Progress{}, func(out io.Writer) error {
		_, err := fmt.Fprintln(out, "all reassignments are done")
		return err
	})
}

// moveWatch prints the progress of reassignments at an interval.
type moveWatch struct {
	c        *cli.Context
	adm      operations.Client
	only     map[string]bool // the partitions to show; empty for all
	interval time.Duration
	next     time.Time
	meter    operations.ProgressMeter
}

func (w *moveWatch) report(ctx context.Context) error {
	if time.Now().Before(w.next) {
		return nil
	}
	w.next = time.Now().Add(w.interval)
	states, _ := operations.Reassigning(ctx, w.adm) // A failure only shortens this report.
	states = slices.DeleteFunc(states,
		func(s operations.PartitionState) bool { return len(w.only) > 0 && !w.only[s.Name()] })
	if len(states) == 0 {
		return nil
	}
	seen := w.meter.Update(states, time.Now())
	operations.AddThrottles(ctx, w.adm, seen)
	if base.JSONOutput(w.c) {
		return json.NewEncoder(w.c.App.Writer).Encode(seen)
	}
	if err := printProgress(w.c, seen); err != nil {
		return err
	}
	_, err := fmt.Fprintln(w.c.App.Writer)
	return err
}

// verifyPlan compares the cluster with a plan, and fails unless every move is complete. With --wait, it first waits for
// the moves in progress.
func verifyPlan(c *cli.Context, adm operations.Client, moves []operations.Move) error {
	if c.Bool("wait") {
		silent := func(context.Context) error { return nil }
		err := operations.AwaitMoves(c.Context, adm, moves, c.Duration("timeout"), silent)
		if err != nil && !errors.Is(err, operations.ErrOffTarget) {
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
		return err
	}
	return base.Errorf(base.ExitUnhealthy, "the plan is not complete for %d of %s",
		incomplete, humanize.Plural(len(all), "partition"))
}

// printProgress prints a line for each reassignment, with its progress, rate and remaining time.
func printProgress(c *cli.Context, all []operations.Progress) error {
	var rows [][]string
	for _, p := range all {
		rate, eta := "-", "-"
		if p.PerSecond != nil {
			rate = humanize.Bytes(int64(*p.PerSecond)) + "/s"
		}
		if p.ETA != nil && *p.ETA < 1e9 {
			eta = (time.Duration(math.Ceil(*p.ETA)) * time.Second).String()
		}
		rows = append(rows, []string{
			p.Topic, strconv.Itoa(int(p.Partition)), humanize.Ints(p.Adding), humanize.Ints(p.Removing),
			operations.ProgressBar(p.Copied, p.Copied+p.Left), humanize.Bytes(p.Left), rate, eta, p.ThrottleText(), p.State,
		})
	}
	header := []string{
		"TOPIC", "PARTITION", "ADDING", "REMOVING", "PROGRESS", "LEFT", "RATE", "ETA", "THROTTLE", "STATE",
	}
	return base.PrintTable(c.App.Writer, header, rows)
}
