package records

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

func groupResetCommand() *cli.Command {
	return &cli.Command{
		Name: "reset-offsets", Usage: "reset a group's offsets", ArgsUsage: "GROUP",
		Description: `Shows the new offsets, and applies them only with --execute. The group must have no members.
Without --topic, the command resets all topics in which the group has offsets, or all topics of the source group or
file. Offsets outside a partition's range are clamped to its start or end. --shift leaves out partitions without
an offset.

--to-file reads the output of balsa group export-offsets: JSON, or CSV lines of TOPIC,PARTITION,OFFSET, which may also
come from a spreadsheet.

Examples:
  balsa group reset-offsets billing --to-start
  balsa group reset-offsets billing --to-time 2h --topic orders --execute  # reread the last two hours
  balsa group reset-offsets billing --to-time 2024-05-01T12:00:00Z --execute
  balsa group reset-offsets billing --to-offset 4711 --topic orders:3 --execute
  balsa group reset-offsets billing --shift -100 --execute  # reread 100 records of each partition
  balsa group reset-offsets billing-2 --to-group billing --execute  # copy the offsets of billing
  balsa group reset-offsets billing --to-file offsets.csv --execute`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "to-start", Usage: "to the first record"},
			&cli.BoolFlag{Name: "to-end", Usage: "to the end of each partition"},
			&cli.Int64Flag{Name: "to-offset", Usage: "to `OFFSET`"},
			&cli.StringFlag{Name: "to-time", Usage: "to the first record at or after `TIME` (2h ago, RFC 3339 or Unix time)"},
			&cli.Int64Flag{Name: "shift", Usage: "by `N` records; a negative number moves back"},
			&cli.StringFlag{Name: "to-group", Usage: "to the offsets of another `GROUP`"},
			&cli.StringFlag{Name: "to-file", Aliases: []string{"from-file"}, Usage: "to the offsets in `FILE`; - is standard input"},
			&cli.StringSliceFlag{
				Name: "records", Usage: "translate the offsets of --to-file for a topic restored from this `FILE`",
			},
			&cli.StringSliceFlag{Name: "topic", Aliases: []string{"t"}, Usage: "only `TOPIC[:PARTITION,...]`"},
			&cli.BoolFlag{Name: "share", Usage: "create the group as a share group if it does not exist"},
			&cli.BoolFlag{Name: "execute", Usage: "apply the new offsets"},
			base.PreviewFlag("execute"),
			base.OutputFlag(),
		),
		Action: groupReset,
	}
}

// resetTargets lists the mutually exclusive flags that select the new offsets.
var resetTargets = []string{"to-start", "to-end", "to-offset", "to-time", "shift", "to-group", "to-file"}

func groupReset(c *cli.Context) error {
	group := c.Args().First()
	target, err := readResetTarget(c, group)
	if err != nil {
		return err
	}
	wanted, err := selectedPartitions(c)
	if err != nil {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if target.Flag == "to-group" {
			offsets, err := operations.CommittedOffsets(ctx, adm, c.String("to-group"))
			if err != nil {
				return err
			}
			if len(offsets) == 0 {
				return base.Errorf(base.ExitNotFound, "group %s has no offsets", c.String("to-group"))
			}
			target.Exact = operations.TableOf(offsets)
		}
		warnOfKeptOffsets(ctx, c, adm, target.Exact, wanted)
		moves, err := operations.PlanReset(ctx, adm, group, target, wanted)
		if err != nil {
			return err
		}
		if c.Bool("execute") {
			if err := operations.ExecuteReset(ctx, adm, group, moves); err != nil {
				return err
			}
		}
		return printReset(c, group, moves)
	})
}

func printReset(c *cli.Context, group string, moves []operations.OffsetMove) error {
	result := struct {
		Group    string                  `json:"group"`
		Executed bool                    `json:"executed"`
		Offsets  []operations.OffsetMove `json:"offsets"`
	}{group, c.Bool("execute"), moves}
	var rows [][]string
	for _, m := range moves {
		rows = append(rows, []string{m.Topic, strconv.Itoa(int(m.Partition)), base.OptionalNumber(m.From), strconv.FormatInt(m.To, 10)})
	}
	if err := base.Show(c, result, []string{"TOPIC", "PARTITION", "FROM", "TO"}, rows); err != nil {
		return err
	}
	if !c.Bool("execute") && !base.JSONOutput(c) {
		fmt.Fprintln(c.App.Writer, "Nothing was changed; use --execute to apply these offsets.")
	}
	return nil
}

// readResetTarget parses the flag that selects the new offsets, and reads the file for --to-file.
func readResetTarget(c *cli.Context, group string) (operations.ResetTarget, error) {
	t := operations.ResetTarget{Share: c.Bool("share")}
	for _, name := range resetTargets {
		if !c.IsSet(name) {
			continue
		}
		if t.Flag != "" {
			return t, base.Usagef("--%s and --%s cannot be combined", t.Flag, name)
		}
		t.Flag = name
	}
	switch t.Flag {
	case "":
		return t, base.Usagef("specify the new offsets with one of --%s", strings.Join(resetTargets, ", --"))
	case "to-offset", "shift":
		t.Number = c.Int64(t.Flag)
	case "to-time":
		at, err := base.ReadTime(c, t.Flag, c.String(t.Flag))
		if err != nil {
			return t, err
		}
		t.Number = at.UnixMilli()
	case "to-group":
		if c.String("to-group") == "" {
			return t, base.Usagef("--to-group must not be empty")
		}
	case "to-file":
		offsets, err := readOffsetFile(c, c.String("to-file"), group)
		if err != nil {
			return t, err
		}
		for _, export := range c.StringSlice("records") {
			if err := renumber(offsets, export); err != nil {
				return t, base.Usagef("--records %s: %v", export, err)
			}
		}
		t.Exact = operations.TableOf(offsets)
	}
	if c.IsSet("records") && t.Flag != "to-file" {
		return t, base.Usagef("--records needs --to-file")
	}
	return t, nil
}

func selectedPartitions(c *cli.Context) (operations.WantedTopics, error) {
	w := operations.WantedTopics{}
	for _, s := range c.StringSlice("topic") {
		name, parts, ok := strings.Cut(s, ":")
		if name == "" {
			return nil, base.Usagef("--topic must be TOPIC or TOPIC:PARTITION,..., not %q", s)
		}
		if !ok {
			w[name] = []int32{}
			continue
		}
		if had, all := w[name]; all && len(had) == 0 {
			continue
		}
		for p := range strings.SplitSeq(parts, ",") {
			n, err := strconv.ParseInt(p, 10, 32)
			if err != nil || n < 0 {
				return nil, base.Usagef("--topic must be TOPIC or TOPIC:PARTITION,..., not %q", s)
			}
			w[name] = append(w[name], int32(n))
		}
	}
	return w, nil
}

func groupExportCommand() *cli.Command {
	return &cli.Command{
		Name: "export-offsets", Usage: "print groups' offsets for reset-offsets --to-file", ArgsUsage: "GROUP...",
		Description: `Prints one line of TOPIC,PARTITION,OFFSET for each partition, as kafka-consumer-groups.sh does.
With several groups, each line begins with the group.

Examples:
  balsa group export-offsets billing > offsets.csv
  balsa group export-offsets billing -o json > offsets.json
  balsa group reset-offsets billing --to-file offsets.csv --execute`,
		Flags: base.ClientFlags(&cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, Value: "csv", Usage: "output `FORMAT`: csv or json",
			Action: func(_ *cli.Context, v string) error {
				if v != "csv" && v != "json" {
					return base.Usagef("--output must be csv or json, not %q", v)
				}
				return nil
			},
		}),
		Action: groupExport,
	}
}

func groupExport(c *cli.Context) error {
	groups := c.Args().Slice()
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		committed, failed := operations.CommittedByGroup(ctx, adm, groups...)
		rows, failures := []fileOffset{}, []error(nil)
		for _, name := range groups {
			if err := failed[name]; err != nil {
				failures = append(failures, err)
				continue
			}
			if len(committed[name]) == 0 {
				failures = append(failures, base.Errorf(base.ExitNotFound, "group %s has no offsets", name))
			}
			for _, o := range committed[name] {
				row := fileOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.At, Metadata: o.Metadata}
				if len(groups) > 1 {
					row.Group = name
				}
				rows = append(rows, row)
			}
		}
		if base.JSONOutput(c) {
			return errors.Join(append(failures, base.PrintJSON(c.App.Writer, rows))...)
		}
		w := csv.NewWriter(base.DataWriter(c.App.Writer))
		for _, r := range rows {
			line := []string{r.Topic, strconv.Itoa(int(r.Partition)), strconv.FormatInt(r.Offset, 10)}
			if r.Group != "" {
				line = append([]string{r.Group}, line...)
			}
			if err := w.Write(line); err != nil {
				return err
			}
		}
		w.Flush()
		return errors.Join(append(failures, w.Error())...)
	})
}

// warnOfKeptOffsets names the group's offsets that a file or another group lacks, although it has their topic. An export
// omits the partitions without a commit, so it does not undo a reset of those.
func warnOfKeptOffsets(
	ctx context.Context, c *cli.Context, adm operations.Client, source operations.OffsetTable,
	wanted operations.WantedTopics,
) {
	if source == nil {
		return
	}
	committed, _ := operations.CommittedOffsets(ctx, adm, c.Args().First()) // PlanReset reports an error.
	var kept []string
	for _, o := range committed {
		if _, has := source[o.Topic][o.Partition]; !has && source[o.Topic] != nil && wanted.Has(o.Topic, o.Partition) {
			kept = append(kept, fmt.Sprintf("%s:%d", o.Topic, o.Partition))
		}
	}
	if len(kept) > 0 {
		base.Notef(c, "warning: the source has no offset for %s, where the group keeps its position; "+
			"balsa group delete-offsets removes it", base.ShortList(kept))
	}
}
