package records

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

func printLag(w io.Writer, l *operations.GroupLag) error {
	var rows [][]string
	for _, p := range l.Partitions {
		rows = append(rows, []string{
			p.Topic, strconv.Itoa(int(p.Partition)), base.OptionalNumber(p.Committed), base.OptionalNumber(p.End), p.LagText(), cmp.Or(p.Client, "-"), cmp.Or(p.Member, "-"),
		})
	}
	if err := base.PrintTable(w, []string{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "CLIENT", "MEMBER"}, rows); err != nil {
		return err
	}
	total := "unknown"
	if l.Total != nil {
		total = operations.TotalLagText(*l.Total, l.Unknown)
	}
	_, err := fmt.Fprintf(w, "total lag: %s\n", total)
	return err
}

func groupLagCommand() *cli.Command {
	return &cli.Command{
		Name: "lag", Usage: "show how far groups are behind", ArgsUsage: "[GROUP...]",
		Description: `For one group, shows the lag of every partition. For several groups, or for all if none is
named, shows one line for each.

Lag counts only records that the group can still read, not those that retention has deleted. It is unknown (-) where
the group has not committed an offset. For a share group, lag counts the unsettled records, and COMMITTED is the first
of them.

Examples:
  balsa group lag  # all groups
  balsa group lag billing
  balsa group lag billing --watch
  balsa group lag billing --watch -o json  # one object per line`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh until interrupted"},
			&cli.DurationFlag{Name: "interval", Value: 2 * time.Second, Usage: "time between refreshes with --watch"},
			&cli.Int64Flag{Name: "count", Aliases: []string{"n"}, Usage: "stop --watch after `N` refreshes"},
			base.OutputFlag(),
		),
		Action: groupLagAction,
	}
}

// lagReport is one group's lag as JSON.
type lagReport struct {
	Group   string `json:"group"`
	State   string `json:"state"`
	Members int    `json:"members"`
	*operations.GroupLag
}

func groupLagAction(c *cli.Context) error {
	groups := c.Args().Slice()
	if c.Duration("interval") <= 0 {
		return base.Usagef("--interval must be more than 0")
	}
	cl, err := base.Connect(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := operations.NewClient(cl)
	look := showLags
	if len(groups) == 1 {
		look = showLag
	}
	for n := int64(1); ; n++ {
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		err := look(ctx, c, adm, groups)
		cancel()
		if err != nil || !c.Bool("watch") || n == c.Int64("count") {
			if c.Bool("watch") && c.Context.Err() != nil {
				return nil // An interruption is the normal end of --watch.
			}
			return err
		}
		if !base.JSONOutput(c) {
			fmt.Fprintln(c.App.Writer)
		}
		if retry.Sleep(c.Context, c.Duration("interval")) != nil {
			return nil // An interruption is the normal end of --watch.
		}
	}
}

// showLag shows every partition of one group.
func showLag(ctx context.Context, c *cli.Context, adm operations.Client, groups []string) error {
	s, err := operations.DescribeGroup(ctx, adm, groups[0])
	if err != nil {
		return err
	}
	if _, err := operations.LagOf(ctx, adm, s); err != nil {
		return err
	}
	if base.JSONOutput(c) {
		return printLagJSON(c, lagReport{s.Group, s.State, len(s.Members), s.Lag})
	}
	if c.Bool("watch") {
		fmt.Fprintf(c.App.Writer, "%s  %s: %s, %s\n", time.Now().Format(time.TimeOnly), base.OneLine(s.Group), s.State, humanize.Plural(len(s.Members), "member"))
	}
	return printLag(c.App.Writer, s.Lag)
}

// showLags prints one line for each named group, or for all groups.
func showLags(ctx context.Context, c *cli.Context, adm operations.Client, groups []string) error {
	var failures []error
	all := len(groups) == 0
	if all {
		listed, err := operations.ListGroups(ctx, adm, nil, nil)
		if err != nil {
			failures = append(failures, err)
		}
		for _, g := range listed {
			groups = append(groups, g.Group)
		}
	}
	states, errs := operations.DescribeGroups(ctx, adm, groups...)
	maps.Copy(errs, operations.LagsOf(ctx, adm, states))
	for _, name := range base.SortedKeys(errs) {
		if !all || base.ExitCode(errs[name]) != base.ExitNotFound { // A listed group may have been deleted since.
			failures = append(failures, errs[name])
		}
	}
	reports, rows := []lagReport{}, [][]string(nil)
	for _, s := range states {
		if s.Lag == nil {
			continue
		}
		reports = append(reports, lagReport{s.Group, s.State, len(s.Members), s.Lag})
		rows = append(rows, []string{
			s.Group, s.State, strconv.Itoa(len(s.Members)), strconv.Itoa(len(s.Lag.Partitions)), base.OptionalNumber(s.Lag.Total), strconv.Itoa(s.Lag.Unknown),
		})
	}
	if base.JSONOutput(c) {
		return errors.Join(append(failures, printLagJSON(c, reports))...)
	}
	if c.Bool("watch") {
		fmt.Fprintln(c.App.Writer, time.Now().Format(time.TimeOnly))
	}
	err := base.PrintTable(c.App.Writer, []string{"GROUP", "STATE", "MEMBERS", "PARTITIONS", "LAG", "UNKNOWN"}, rows)
	return errors.Join(append(failures, err)...)
}

// printLagJSON prints v as JSON, on a single line with --watch.
func printLagJSON(c *cli.Context, v any) error {
	if c.Bool("watch") {
		return json.NewEncoder(c.App.Writer).Encode(v)
	}
	return base.PrintJSON(c.App.Writer, v)
}
