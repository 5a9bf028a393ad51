package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func partitionReassignCommand() *cli.Command {
	return &cli.Command{
		Name: "reassign", Usage: "move partitions to other brokers", ArgsUsage: "TOPIC[:PARTITION]...",
		Description: "Every new replica copies the log first and votes when it has caught up; only then are old ones taken out, one at a time.\n" +
			"Clients go on meanwhile. It survives crashes of brokers, and can be cancelled (--cancel) until it is done. A whole topic's\n" +
			"partitions get the same brokers, each beginning with another one, so that the leaders are spread.\n\n" +
			"--throttle bounds the bytes per second that each broker sends to, and gets for, new replicas; replicas in sync never wait. It\n" +
			"must be above what producers write to the partitions, or the new replicas never catch up. The topics' part of it ends with\n" +
			"each move; the brokers' rates, without effect then, go with --wait or --remove-throttle.\n\n" +
			"The file is that of kafka-reassign-partitions.sh: {\"version\":1,\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1,2,3]}]}\n\n" +
			"Examples:\n" +
			"  balsa partition reassign orders:3 --to 2,3,4\n" +
			"  balsa partition reassign orders --to 1,2,3,4,5 --dry-run     shows what would be done\n" +
			"  balsa partition reassign --file plan.json --wait             returns when all is done, with a progress bar\n" +
			"  balsa partition reassign orders:3 --cancel                   without partitions: all that is under way\n" +
			"  balsa partition reassign orders --to 2,3,4 --throttle 50MB --wait\n" +
			"  balsa partition reassign --throttle 100MB                    another rate for what is under way\n" +
			"  balsa partition reassign --remove-throttle                   of every topic and broker",
		Flags: clientFlags(
			&cli.StringFlag{Name: "to", Usage: "the `BROKERS` that are to hold the replicas, preferred leader first: 2,3,4"},
			&cli.StringFlag{Name: "file", Usage: "a plan in JSON, `FILE` or - for standard input"},
			&cli.BoolFlag{Name: "cancel", Usage: "go back to the brokers from before"},
			&cli.StringFlag{Name: "throttle", Usage: "copy at most `BYTES` per second to and from each broker: 50MB; without a plan: of what is under way"},
			&cli.BoolFlag{Name: "remove-throttle", Usage: "take every throttle of replication away"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the plan, change nothing"},
			&cli.BoolFlag{Name: "wait", Usage: "wait until it is done"},
			outputFlag(),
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
			return usagef("--throttle without a plan, and --remove-throttle, stand alone: they are about all that is under way")
		}
		return changeThrottle(c, rate)
	}
	if ways != 1 {
		return usagef("one of --to, --file and --cancel says what is to be done")
	}
	if c.Bool("cancel") && rate > 0 {
		return usagef("a cancellation copies nothing that --throttle could slow down")
	}
	if all := c.Bool("cancel") && len(args) == 0; !all && (len(args) == 0) != (c.String("file") != "") {
		return usagef("the partitions are arguments (TOPIC or TOPIC:PARTITION), or stand in --file")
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
	return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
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
			failed = th.CarryOut(ctx, adm, plan)
		}
		if i := slices.IndexFunc(plan, func(m operations.Move) bool { return len(m.To) == 2 && len(m.From) != 2 }); i >= 0 {
			warnTwoReplicas(ctx, c, adm, plan[i].Name())
		}
		err = showText(c, plan, func(io.Writer) error { return printPlanOfMoves(c, plan) })
		if err = errors.Join(failed, err); err != nil || !c.Bool("wait") || c.Bool("dry-run") {
			if len(th.Brokers) > 0 {
				fmt.Fprintf(c.App.ErrWriter, "The rate stays set on brokers %s until balsa partition reassign --remove-throttle.\n", words.Ints(th.Brokers))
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

// changeThrottle sets the rate of the current reassignments. 0 removes every throttle.
func changeThrottle(c *cli.Context, rate int64) error {
	return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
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
			return errors.New("no reassignment that copies anything is under way")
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
	return printTable(c.App.Writer, []string{"TOPIC", "PARTITION", "FROM", "TO", ""}, rows)
}

func partitionReassignmentsCommand() *cli.Command {
	return &cli.Command{
		Name: "reassignments", Usage: "show the reassignments under way", ArgsUsage: "",
		Description: "Examples:\n" +
			"  balsa partition reassignments\n" +
			"  balsa partition reassignments --watch              until none is left, with rates and the time that is left\n" +
			"  balsa partition reassignments --watch -o json      a line of JSON each second",
		Flags: clientFlags(&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "show it again every second until all are done"}, outputFlag()),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
				if c.Bool("watch") {
					return watchReassignments(c, adm, nil)
				}
				states, err := operations.Reassigning(ctx, adm)
				if err != nil {
					return err
				}
				var meter operations.ProgressMeter
				now := meter.Look(states, time.Now())
				return showText(c, now, func(w io.Writer) error {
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
