package cli

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func groupCommand() *cli.Command {
	return &cli.Command{
		Name: "group", Usage: "consumer groups and share groups: their lag, members and offsets",
		Subcommands: []*cli.Command{
			groupListCommand(), groupDescribeCommand(), groupLagCommand(), groupResetCommand(), groupExportCommand(), groupRemoveMemberCommand(),
			groupDeleteCommand(), groupDeleteOffsetsCommand(),
		},
	}
}

func groupListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list groups",
		Description: "Examples:\n" +
			"  balsa group list\n" +
			"  balsa group list --state Empty --state Dead\n" +
			"  balsa group list --type consumer -o json",
		Flags: clientFlags(
			&cli.StringSliceFlag{Name: "state", Usage: "only groups in this `STATE` (Empty, Stable, PreparingRebalance, ...); may be given several times"},
			&cli.StringSliceFlag{Name: "type", Usage: "only groups of this `TYPE`: classic, consumer or share"},
			outputFlag(),
		),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			return withBoth(c, func(ctx context.Context, adm adminClient) error {
				groups, err := operations.ListGroups(ctx, adm, c.StringSlice("state"), c.StringSlice("type"))
				var rows [][]string
				for _, g := range groups {
					rows = append(rows, []string{g.Group, cmp.Or(g.Type, "-"), cmp.Or(g.Protocol, "-"), cmp.Or(g.State, "-"), strconv.Itoa(int(g.Coordinator))})
				}
				return errors.Join(show(c, groups, []string{"GROUP", "TYPE", "PROTOCOL", "STATE", "COORDINATOR"}, rows), err)
			})
		},
	}
}
