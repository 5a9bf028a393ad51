package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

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
			"  balsa group list --topic orders       the groups that read a topic, with their lag in it\n" +
			"  balsa group list --state Empty --state Dead\n" +
			"  balsa group list --type consumer -o json",
		Flags: clientFlags(
			&cli.StringSliceFlag{Name: "state", Usage: "only groups in this `STATE` (Empty, Stable, PreparingRebalance, ...); may be given several times"},
			&cli.StringSliceFlag{Name: "type", Usage: "only groups of this `TYPE`: classic, consumer or share"},
			&cli.StringFlag{Name: "topic", Aliases: []string{"t"}, Usage: "only groups that have offsets or assigned partitions in this `TOPIC`"},
			outputFlag(),
		),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
				if c.IsSet("topic") {
					return listGroupsOfTopic(ctx, c, adm)
				}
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

func listGroupsOfTopic(ctx context.Context, c *cli.Context, adm operations.Client) error {
	topic := c.String("topic")
	details, err := adm.ListTopicsWithInternal(ctx, topic)
	if err == nil {
		err = details[topic].Err
	}
	if err != nil {
		return operations.BrokerError(topic, err, "")
	}
	excludes := func(flag, value string) bool {
		return c.IsSet(flag) && !slices.ContainsFunc(c.StringSlice(flag), func(wanted string) bool { return strings.EqualFold(wanted, value) })
	}
	groups, err := operations.GroupsOfTopic(ctx, adm, topic)
	groups = slices.DeleteFunc(groups, func(g operations.TopicGroup) bool { return excludes("state", g.State) || excludes("type", g.Type) })
	return errors.Join(showText(c, groups, func(w io.Writer) error { return printTopicGroups(w, topic, groups) }), err)
}

func printTopicGroups(w io.Writer, topic string, groups []operations.TopicGroup) error {
	if len(groups) == 0 {
		_, err := fmt.Fprintf(w, "no group reads %s\n", topic)
		return err
	}
	var rows [][]string
	for _, g := range groups {
		rows = append(rows, []string{g.Group, g.Type, g.State, strconv.Itoa(g.Members), optionalNumber(g.Lag)})
	}
	return printTable(w, []string{"GROUP", "TYPE", "STATE", "MEMBERS", "LAG"}, rows)
}
