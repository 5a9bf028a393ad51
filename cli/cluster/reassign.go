package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func partitionReassignCommand() *cli.Command {
	return &cli.Command{
		Name: "reassign", Usage: "move partitions to other brokers", ArgsUsage: "[TOPIC[:PARTITION]...]",
		Description: `Each new replica copies the log and becomes a voter once it has caught up. Only then are the
old replicas removed, one at a time. Clients keep working throughout. A reassignment survives broker crashes, and can
be cancelled until it completes. If you name a whole topic, all its partitions get the same brokers in rotating order,
which spreads the leaders.

--throttle limits the bytes per second that each broker sends and receives for new replicas. In-sync replicas are never
throttled. The limit must exceed the producers' write rate, or the new replicas never catch up. A topic's throttle
settings are removed when each move ends. The brokers' rate settings then have no effect; --wait or --remove-throttle
removes them.

--file uses the format of kafka-reassign-partitions.sh:

  {"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2,3]}]}

Examples:
  balsa partition reassign orders:3 --to 2,3,4
  balsa partition reassign orders --to 1,2,3,4,5 --dry-run
  balsa partition reassign --file plan.json --wait
  balsa partition reassign orders:3 --cancel
  balsa partition reassign --cancel  # all reassignments
  balsa partition reassign orders --to 2,3,4 --throttle 50MB --wait
  balsa partition reassign --throttle 100MB  # change the current limit
  balsa partition reassign --remove-throttle`,
		Flags: base.ClientFlags(
			&cli.StringFlag{Name: "to", Usage: "target `BROKERS`, preferred leader first, such as 2,3,4"},
			&cli.StringFlag{Name: "file", Usage: "`FILE` with a JSON plan, or - for standard input"},
			&cli.BoolFlag{Name: "cancel", Usage: "cancel and return to the previous replicas"},
			&cli.StringFlag{
				Name: "throttle",
				Usage: "limit copying to `BYTES` per second to and from each broker, such as 50MB; on its own, it " +
					"changes the limit of running reassignments",
			},
			&cli.BoolFlag{Name: "remove-throttle", Usage: "remove all replication throttles"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the plan without executing it"},
			&cli.BoolFlag{Name: "wait", Usage: "wait for completion and show progress"},
			base.OutputFlag(),
		),
		Action: partitionReassign,
	}
}

func partitionReassign(c *cli.Context) error {
	args := c.Args().Slice()
	ways := 0
	for _, set := range []bool{c.String("to") != "", c.String("file") != "", c.Bool("cancel")} {
		if set {
			ways++
		}
	}
	var rate int64
	if text := c.String("throttle"); text != "" {
		var err error
		if rate, err = operations.ParseRate(text); err != nil {
			return err
		}
	}
	if c.Bool("remove-throttle") || ways == 0 && rate > 0 {
		if ways > 0 || len(args) > 0 || c.Bool("remove-throttle") && rate > 0 {
			return base.Usagef("--remove-throttle, and --throttle without a plan, apply to all running reassignments " +
				"and accept no partitions or other actions")
		}
		return changeThrottle(c, rate)
	}
	if ways != 1 {
		return base.Usagef("specify exactly one of --to, --file and --cancel")
	}
	if c.Bool("cancel") && rate > 0 {
		return base.Usagef("--throttle and --cancel cannot be combined")
	}
	if all := c.Bool("cancel") && len(args) == 0; !all && (len(args) == 0) != (c.String("file") != "") {
		return base.Usagef("give the partitions either as arguments (TOPIC or TOPIC:PARTITION) or in --file")
	}
	nodes, err := operations.NodeIDs("--to", c.String("to"))
	if err != nil {
		return err
	}
	var plan []operations.Move
	if file := c.String("file"); file != "" {
		if plan, err = readMoves(c, file); err != nil {
			return err
		}
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if c.Bool("cancel") && len(args) == 0 {
			now, err := operations.ListReassignments(ctx, adm)
			if err != nil {
				return err
			}
			if args = slices.Sorted(maps.Keys(now)); len(args) == 0 {
				return errors.New("no reassignment is under way")
			}
		}
		plan, err := operations.CompletePlan(ctx, adm, plan, args, nodes)
		if err != nil {
			return err
		}
		if c.Bool("dry-run") {
			if err := checkMoves(ctx, adm, plan); err != nil {
				return err
			}
		}
		var failed error
		var th operations.Throttle
		if !c.Bool("dry-run") {
			if rate > 0 {
				if th, err = operations.ThrottleMoves(ctx, adm, plan, rate); err != nil {
					return err
				}
			}
			failed = th.SubmitMoves(ctx, adm, plan)
		}
		if i := slices.IndexFunc(plan, func(m operations.Move) bool { return len(m.To) == 2 && len(m.From) != 2 }); i >= 0 {
			base.WarnTwoReplicas(ctx, c, adm, plan[i].Name())
		}
		err = base.ShowText(c, plan, func(io.Writer) error { return printPlanOfMoves(c, plan) })
		if err = errors.Join(failed, err); err != nil || !c.Bool("wait") || c.Bool("dry-run") {
			if len(th.Brokers) > 0 {
				fmt.Fprintf(c.App.ErrWriter, "The throttle stays set on brokers %s until you run balsa partition "+
					"reassign --remove-throttle.\n", words.Ints(th.Brokers))
			}
			return err
		}
		err = watchReassignments(c, adm, plan)
		if len(th.Brokers) == 0 || c.Context.Err() != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		defer cancel()
		return errors.Join(err, operations.EndThrottle(ctx, c.App.ErrWriter, adm, th.Brokers))
	})
}

// changeThrottle sets the rate limit of the running reassignments. A rate of 0 removes every throttle.
func changeThrottle(c *cli.Context, rate int64) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if rate == 0 {
			topics, brokers, err := operations.RemoveThrottle(ctx, adm)
			if err == nil {
				_, err = fmt.Fprintf(c.App.Writer, "removed from %d topics and brokers %s\n", topics, words.Ints(brokers))
			}
			return err
		}
		now, err := operations.ListReassignments(ctx, adm)
		if err != nil {
			return err
		}
		th := operations.ThrottleOf(nil, now)
		if len(th.Brokers) == 0 {
			return errors.New("no running reassignment is copying data")
		}
		if err := th.Set(ctx, adm, rate); err != nil {
			return err
		}
		_, err = fmt.Fprintf(c.App.Writer, "%s/s on brokers %s\n", words.Bytes(rate), words.Ints(th.Brokers))
		return err
	})
}

func printPlanOfMoves(c *cli.Context, plan []operations.Move) error {
	var rows [][]string
	for _, m := range plan {
		to := words.Ints(m.To)
		if m.To == nil {
			to = "(as before)"
		}
		rows = append(rows, []string{m.Topic, strconv.Itoa(int(m.Partition)), words.Ints(m.From), to, m.Error})
	}
	return base.PrintTable(c.App.Writer, []string{"TOPIC", "PARTITION", "FROM", "TO", ""}, rows)
}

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

// metadataLag is how long a broker may still report the previous replicas after a reassignment.
const metadataLag = 5 * time.Second

// watchReassignments shows the progress until all reassignments of the plan are done. If plan is nil, it watches every
// reassignment. It returns an error if a partition ends up on other brokers than planned, which happens if someone
// cancelled or replaced its move.
func watchReassignments(c *cli.Context, adm operations.Client, plan []operations.Move) error {
	of := map[string]bool{}
	for _, m := range plan {
		of[m.Name()] = true
	}
	var meter operations.ProgressMeter
	var ended, shown time.Time
	for {
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		states, err := operations.Reassigning(ctx, adm)
		if plan != nil {
			states = slices.DeleteFunc(states, func(s operations.PartitionState) bool { return !of[s.Name()] })
		}
		var elsewhere error
		if err == nil && len(states) == 0 {
			elsewhere, err = VerifyMoves(ctx, adm, plan)
		}
		cancel()
		var ke *kerr.Error
		if err != nil && (errors.As(err, &ke) && !ke.Retriable || c.Context.Err() != nil) {
			return err
		}
		if len(states) > 0 {
			ended = time.Time{}
		}
		if elsewhere != nil {
			if ended.IsZero() {
				ended = time.Now()
			}
			if time.Since(ended) > metadataLag {
				return elsewhere
			}
			err = elsewhere // The metadata may be stale, so ask again.
		}
		if err == nil {
			seen := meter.Update(states, time.Now())
			switch {
			case base.JSONOutput(c):
				err = json.NewEncoder(c.App.Writer).Encode(seen)
			case len(states) == 0:
				_, err = fmt.Fprintln(c.App.Writer, "all reassignments are done")
			case base.IsTerminal(c.App.Writer) || time.Since(shown) >= logInterval:
				shown = time.Now()
				if err = printProgress(c, seen); err == nil {
					_, err = fmt.Fprintln(c.App.Writer)
				}
			}
			if err != nil || len(states) == 0 {
				return err
			}
		}
		if retry.Sleep(c.Context, watchInterval) != nil {
			return context.Cause(c.Context)
		}
	}
}

// VerifyMoves checks that partitions are on their planned brokers. The first result is an error that names the
// partitions that are not. The second result is an error from fetching the metadata.
func VerifyMoves(ctx context.Context, adm operations.Client, plan []operations.Move) (elsewhere, err error) {
	if len(plan) == 0 {
		return nil, nil
	}
	var names []string
	for _, m := range plan {
		names = append(names, m.Topic)
	}
	slices.Sort(names)
	details, err := adm.ListTopicsWithInternal(ctx, slices.Compact(names)...)
	if err != nil {
		return nil, err
	}
	var all []error
	for _, m := range plan {
		// Replicas that are about to be removed may still be listed after the target replicas.
		if p, ok := details[m.Topic].Partitions[m.Partition]; m.To != nil && ok && !slices.Equal(p.Replicas[:min(len(p.Replicas), len(m.To))], m.To) {
			all = append(all, fmt.Errorf("%s is on brokers %s, not %s: its move was cancelled, or replaced by another",
				m.Name(), words.Ints(p.Replicas), words.Ints(m.To)))
		}
	}
	return errors.Join(all...), nil
}

// printProgress prints a line for each reassignment, with its progress, rate and remaining time.
func printProgress(c *cli.Context, all []operations.Progress) error {
	var rows [][]string
	for _, p := range all {
		rate, eta := "-", "-"
		if p.PerSecond != nil {
			rate = words.Bytes(int64(*p.PerSecond)) + "/s"
		}
		if p.ETA != nil && *p.ETA < 1e9 {
			eta = (time.Duration(math.Ceil(*p.ETA)) * time.Second).String()
		}
		rows = append(rows, []string{
			p.Topic, strconv.Itoa(int(p.Partition)), words.Ints(p.Adding), words.Ints(p.Removing),
			operations.ProgressBar(p.Copied, p.Copied+p.Left), words.Bytes(p.Left), rate, eta, p.State,
		})
	}
	return base.PrintTable(c.App.Writer, []string{"TOPIC", "PARTITION", "ADDING", "REMOVING", "PROGRESS", "LEFT", "RATE", "ETA", "STATE"}, rows)
}
