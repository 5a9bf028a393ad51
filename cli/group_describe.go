package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func groupDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show a group's members, their partitions, its offsets and lag", ArgsUsage: "GROUP...",
		Description: "Examples:\n" +
			"  balsa group describe billing\n" +
			"  balsa group describe billing -o json | jq '.[0].members[].client'",
		Flags: clientFlags(outputFlag()),
		Action: func(c *cli.Context) error {
			names, err := arguments(c, 1, -1, "GROUP")
			if err != nil {
				return err
			}
			return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
				found, errs := operations.DescribeGroups(ctx, adm, names...)
				maps.Copy(errs, operations.LagsOf(ctx, adm, found))
				var failures []error
				for _, name := range sortedKeys(errs) {
					failures = append(failures, errs[name])
				}
				states := []*operations.GroupState{}
				for _, name := range names { // as they were asked for
					if i := slices.IndexFunc(found, func(s *operations.GroupState) bool { return s.Group == name }); i >= 0 {
						states = append(states, found[i])
					}
				}
				return errors.Join(append(failures, showBlocks(c, states, printGroup))...)
			})
		},
	}
}

func printGroup(w io.Writer, s *operations.GroupState) error {
	fmt.Fprintf(w, "group %s  %s, %s  assignor %s  coordinator %d  %s\n",
		oneLine(s.Group), s.Type, s.State, oneLine(cmp.Or(s.Assignor, "-")), s.Coordinator, words.Plural(len(s.Members), "member"))
	if len(s.Members) > 0 {
		var rows [][]string
		for _, m := range s.Members {
			rows = append(rows, []string{m.Member, cmp.Or(m.Instance, "-"), cmp.Or(m.Client, "-"), cmp.Or(m.Host, "-"), m.PartitionsText()})
		}
		fmt.Fprintln(w)
		if err := printTable(w, []string{"MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"}, rows); err != nil {
			return err
		}
	}
	if s.Lag == nil || len(s.Lag.Partitions) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return printLag(w, s.Lag)
}
