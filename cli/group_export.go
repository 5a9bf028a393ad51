package cli

import (
	"context"
	"encoding/csv"
	"errors"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func groupExportCommand() *cli.Command {
	return &cli.Command{
		Name: "export-offsets", Usage: "print groups' offsets for reset-offsets --to-file", ArgsUsage: "GROUP...",
		Description: "Prints a line TOPIC,PARTITION,OFFSET for each partition, as kafka-consumer-groups.sh does; of several groups the group stands\n" +
			"before them.\n\n" +
			"Examples:\n" +
			"  balsa group export-offsets billing > offsets.csv\n" +
			"  balsa group export-offsets billing -o json > offsets.json\n" +
			"  balsa group reset-offsets billing --to-file offsets.csv --execute",
		Flags: clientFlags(&cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, Value: "csv", Usage: "`FORMAT` of the output: csv or json",
			Action: func(_ *cli.Context, v string) error {
				if v != "csv" && v != "json" {
					return usagef("--output is csv or json, not %q", v)
				}
				return nil
			},
		}),
		Action: groupExport,
	}
}

func groupExport(c *cli.Context) error {
	groups, err := arguments(c, 1, -1, "GROUP")
	if err != nil {
		return err
	}
	return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
		committed, failed := operations.CommittedByGroup(ctx, adm, groups...)
		rows, failures := []fileOffset{}, []error(nil)
		for _, name := range groups {
			if err := failed[name]; err != nil {
				failures = append(failures, err)
				continue
			}
			if len(committed[name]) == 0 {
				failures = append(failures, errorf(exitNotFound, "group %s has no offsets", name))
			}
			for _, o := range committed[name] {
				row := fileOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.At, Metadata: o.Metadata}
				if len(groups) > 1 {
					row.Group = name
				}
				rows = append(rows, row)
			}
		}
		if jsonOutput(c) {
			return errors.Join(append(failures, printJSON(c.App.Writer, rows))...)
		}
		w := csv.NewWriter(dataWriter(c.App.Writer))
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
