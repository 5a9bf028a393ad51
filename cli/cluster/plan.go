package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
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
		Flags: planFlags(&cli.StringFlag{Name: "out", Usage: "also write the moves to `FILE`, for balsa partition reassign or kafka-reassign-partitions.sh"}),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				v, err := operations.ViewCluster(ctx, adm)
				if err != nil {
					return err
				}
				p, err := o.Plan(v)
				if err != nil {
					return err
				}
				if file := c.String("out"); file != "" {
					if err := writePlan(file, p.Moves); err != nil {
						return err
					}
				}
				return base.ShowText(c, p, func(w io.Writer) error { return printMoves(w, p, len(p.Moves)) })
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

// reassignmentFile is the JSON file format of kafka-reassign-partitions.sh.
type reassignmentFile struct {
	Version    int                     `json:"version"`
	Partitions []reassignmentPartition `json:"partitions"`
}

type reassignmentPartition struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
}

func writePlan(file string, moves []plan.Move) (err error) {
	out := reassignmentFile{Version: 1, Partitions: []reassignmentPartition{}}
	for _, m := range moves {
		out.Partitions = append(out.Partitions, reassignmentPartition{m.Topic, m.Partition, m.To})
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return base.PrintJSON(f, out)
}

// printMoves prints up to limit moves of a plan, each broker's load before and after, and the amount of data to copy.
func printMoves(w io.Writer, p plan.Plan, limit int) error {
	if len(p.Moves) == 0 {
		fmt.Fprintln(w, "the cluster is even: nothing is to be moved")
		return nil
	}
	var rows [][]string
	for _, m := range p.Moves[:min(limit, len(p.Moves))] {
		size := "-"
		if len(m.Added) > 0 {
			size = words.Bytes(m.Bytes)
		}
		var why []string
		for _, r := range m.Reasons {
			why = append(why, string(r))
		}
		rows = append(rows, []string{m.Topic, strconv.Itoa(int(m.Partition)), words.Ints(m.From), words.Ints(m.To), size, strings.Join(why, ", ")})
	}
	if err := base.PrintTable(w, []string{"TOPIC", "PARTITION", "FROM", "TO", "COPIES", "WHY"}, rows); err != nil {
		return err
	}
	if rest := len(p.Moves) - limit; rest > 0 {
		fmt.Fprintf(w, "... and %d more; balsa cluster plan lists all\n", rest)
	}
	fmt.Fprintln(w)
	rows = nil
	for i, b := range p.Before {
		a := p.After[i]
		rows = append(rows, []string{
			strconv.Itoa(int(b.Broker)), changeText(strconv.Itoa(b.Replicas), strconv.Itoa(a.Replicas)),
			changeText(strconv.Itoa(b.Leaders), strconv.Itoa(a.Leaders)), changeText(words.Bytes(b.Bytes), words.Bytes(a.Bytes)),
		})
	}
	if err := base.PrintTable(w, []string{"BROKER", "REPLICAS", "PREFERRED", "BYTES"}, rows); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%s\n", operations.CostText(p.Moves))
	return nil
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
Moves in progress continue, and the next run computes a new plan.

The command returns when the last move has started. With --wait, it returns when all moves are complete and the
preferred replicas lead.

Examples:
  balsa cluster rebalance --wait
  balsa cluster rebalance --yes --max-moves 2 --topic orders
  balsa cluster rebalance --throttle 50MB --wait`,
		Flags: planFlags(
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the plan without executing it"},
			&cli.IntFlag{
				Name: "max-moves", Value: operations.DefaultMoves,
				Usage: "number of `PARTITIONS` to copy at the same time",
			},
			&cli.StringFlag{
				Name: "throttle", Usage: "limit copying to `BYTES` per second to and from each broker, such as 50MB",
			},
			&cli.BoolFlag{Name: "wait", Usage: "wait for completion"},
		),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			if n := c.Int("max-moves"); n < 1 || n > operations.MaxMoves {
				return base.Usagef("--max-moves must be 1 to %d, not %d", operations.MaxMoves, n)
			}
			if base.JSONOutput(c) && !c.Bool("yes") && !c.Bool("dry-run") {
				return base.Usagef("-o json cannot ask for confirmation, so --yes is needed")
			}
			var rate int64
			if text := c.String("throttle"); text != "" {
				if rate, err = operations.ParseRate(text); err != nil {
					return err
				}
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error { return rebalance(ctx, c, adm, &o, rate) })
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
	if base.JSONOutput(c) {
		if err := base.PrintJSON(w, p); err != nil {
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
		if ok, err := base.Confirm(c, "Continue?"); !ok || err != nil {
			return err
		}
	}
	r := &operations.Rebalancer{
		Adm: adm, Options: o, Out: w, Warnings: c.App.ErrWriter, Limit: c.Int("max-moves"), Rate: rate, Wait: c.Bool("wait"), Timeout: c.Duration("timeout"),
	}
	r.Follow(p)
	if err := r.Run(c.Context); err != nil || !c.Bool("wait") || len(r.Throttled) == 0 {
		if len(r.Throttled) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "The throttle stays set on brokers %s until you run balsa partition "+
				"reassign --remove-throttle.\n", words.Ints(r.Throttled))
		}
		return err
	}
	last, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return operations.EndThrottle(last, c.App.ErrWriter, adm, r.Throttled)
}
