package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// planFlags returns the flags that limit a plan.
func planFlags(own ...cli.Flag) []cli.Flag {
	return clientFlags(append([]cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Usage: "make only this `TOPIC` even; repeat it for more"},
		&cli.StringSliceFlag{Name: "exclude", Usage: "move nothing to or from these `BROKERS`: 3,4"},
		&cli.IntFlag{Name: "tolerance", Value: operations.DefaultTolerance, Usage: "how many `PERCENT` a broker's bytes may differ from the mean; up to 1 GiB always may"},
		outputFlag(),
	}, own...)...)
}

func clusterPlanCommand() *cli.Command {
	return &cli.Command{
		Name: "plan", Usage: "show what would have to move so that the cluster is even", ArgsUsage: "",
		Description: "The fewest moves after which every broker has as many replicas and leaders as the others, no two replicas of a partition share " +
			"a rack that need not, bytes are even, and so is each topic with a hundredth of all bytes or more. With --topic, only that topic is made even. " +
			"Brokers that are down or drained are left alone. Nothing is changed: balsa cluster rebalance does it, or balsa partition reassign with the file. " +
			"Why a partition moves:\n\n" +
			"  leaving   a broker is decommissioned\n" +
			"  racks     replicas shared a rack\n" +
			"  replicas  brokers had more replicas than others\n" +
			"  topics    or more replicas of a large topic\n" +
			"  bytes     or more bytes\n" +
			"  leaders   or led more; only the order of the replicas changes, nothing is\n" +
			"            copied\n\n" +
			"Examples:\n" +
			"  balsa cluster plan\n" +
			"  balsa cluster plan --topic orders --exclude 4 --out plan.json",
		Flags: planFlags(&cli.StringFlag{Name: "out", Usage: "also write the moves to `FILE`, for balsa partition reassign or kafka-reassign-partitions.sh"}),
		Action: func(c *cli.Context) error {
			o, err := readPlanOptions(c)
			if err != nil {
				return err
			}
			return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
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
				return showText(c, p, func(w io.Writer) error { return printMoves(w, p, len(p.Moves)) })
			})
		},
	}
}

func readPlanOptions(c *cli.Context) (o operations.PlanOptions, err error) {
	if _, err := arguments(c, 0, 0, ""); err != nil {
		return o, err
	}
	o.Topics = c.StringSlice("topic")
	if o.Exclude, err = operations.NodeIDs("--exclude", strings.Join(c.StringSlice("exclude"), ",")); err != nil {
		return o, err
	}
	percent := c.Int("tolerance")
	if percent < 1 || percent > 100 {
		return o, usagef("--tolerance is 1 to 100 percent, not %d", percent)
	}
	o.Tolerance = float64(percent) / 100
	return o, nil
}

// reassignmentFile is the file of kafka-reassign-partitions.sh.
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
	return printJSON(f, out)
}

// printMoves prints the first moves of a plan, the load of the brokers before and after it, and what it copies.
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
	if err := printTable(w, []string{"TOPIC", "PARTITION", "FROM", "TO", "COPIES", "WHY"}, rows); err != nil {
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
	if err := printTable(w, []string{"BROKER", "REPLICAS", "PREFERRED", "BYTES"}, rows); err != nil {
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
