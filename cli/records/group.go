package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func GroupCommand() *cli.Command {
	return &cli.Command{
		Name: "group", Usage: "manage consumer, share and streams groups",
		Subcommands: []*cli.Command{
			groupListCommand(), groupDescribeCommand(), groupLagCommand(), groupResetCommand(), groupExportCommand(), groupRemoveMemberCommand(),
			groupCopyCommand(), groupDeleteCommand(), groupDeleteOffsetsCommand(),
		},
	}
}

func groupListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list groups",
		Description: `The state Unused selects the groups that still have offsets, but have had no member and no
commit for offsets.retention.minutes.

Examples:
  balsa group list
  balsa group list --topic orders  # its readers and their lag
  balsa group list --state Empty --state Dead
  balsa group list --type consumer -o json`,
		Flags: base.ClientFlags(
			&cli.StringSliceFlag{
				Name: "state", Usage: "only groups in this `STATE`, such as Empty, Stable or PreparingRebalance",
			},
			&cli.StringSliceFlag{
				Name: "type", Usage: "only groups of this `TYPE`: classic, consumer, share, streams or rocketmq",
			},
			&cli.StringFlag{Name: "topic", Aliases: []string{"t"}, Usage: "only groups that have offsets or assigned partitions in this `TOPIC`"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				if c.IsSet("topic") {
					return listGroupsOfTopic(ctx, c, adm)
				}
				groups, err := operations.ListGroups(ctx, adm, c.StringSlice("state"), c.StringSlice("type"))
				var rows [][]string
				for _, g := range groups {
					rows = append(rows, []string{g.Group, cmp.Or(g.Type, "-"), cmp.Or(g.Protocol, "-"), cmp.Or(g.State, "-"), strconv.Itoa(int(g.Coordinator))})
				}
				return errors.Join(base.Show(c, groups, []string{"GROUP", "TYPE", "PROTOCOL", "STATE", "COORDINATOR"}, rows), err)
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
	return errors.Join(base.ShowText(c, groups, func(w io.Writer) error { return base.PrintTopicGroups(w, topic, groups) }), err)
}

func groupDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show a group's members, assignments, offsets and lag", ArgsUsage: "GROUP...",
		Description: `For a streams group, also shows the tasks of each member as SUBTOPOLOGY:NUMBERS, the topics of
the topology, and why the group is not ready.

Examples:
  balsa group describe billing
  balsa group describe billing -o json | jq '.[0].members[].client'`,
		Flags: base.ClientFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				found, errs := operations.DescribeGroups(ctx, adm, names...)
				maps.Copy(errs, operations.LagsOf(ctx, adm, found))
				var failures []error
				for _, name := range base.SortedKeys(errs) {
					failures = append(failures, errs[name])
				}
				states := []*operations.GroupState{}
				for _, name := range names { // Keep the order of the arguments.
					if i := slices.IndexFunc(found, func(s *operations.GroupState) bool { return s.Group == name }); i >= 0 {
						states = append(states, found[i])
						failures = append(failures, operations.AddBacklog(ctx, adm, found[i]))
					}
				}
				return errors.Join(append(failures, base.ShowBlocks(c, states, printGroup))...)
			})
		},
	}
}

func printGroup(w io.Writer, s *operations.GroupState) error {
	fmt.Fprintf(w, "group %s  %s, %s  assignor %s  coordinator %d  %s\n",
		base.OneLine(s.Group), s.Type, s.State, base.OneLine(cmp.Or(s.Assignor, "-")), s.Coordinator, humanize.Plural(len(s.Members), "member"))
	if s.Problem != "" {
		fmt.Fprintf(w, "problem: %s\n", base.OneLine(s.Problem))
	}
	if b := s.Backlog; b != nil {
		if b.Invisible != nil {
			fmt.Fprintf(w, "invisible: %d  ", *b.Invisible)
		}
		if b.Invisible == nil || b.Retrying > 0 {
			fmt.Fprintf(w, "waiting for a retry: %d  ", b.Retrying)
		}
		fmt.Fprintf(w, "dead letters: %d (queue %s)\n", b.DeadLetters, base.OneLine(api.DeadLetterPrefix+s.Group))
	}
	if len(s.Members) > 0 {
		var rows [][]string
		for _, m := range s.Members {
			rows = append(rows, []string{m.Member, cmp.Or(m.Instance, "-"), cmp.Or(m.Client, "-"), cmp.Or(m.Host, "-"), m.PartitionsText()})
		}
		fmt.Fprintln(w)
		if err := base.PrintTable(w, []string{"MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"}, rows); err != nil {
			return err
		}
	}
	if s.Type == operations.TypeStreams {
		if err := printStreams(w, s); err != nil {
			return err
		}
	}
	if s.Lag == nil || len(s.Lag.Partitions) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return printLag(w, s.Lag)
}

func groupRemoveMemberCommand() *cli.Command {
	return &cli.Command{
		Name: "remove-member", Usage: "remove members from a group, so that others get their partitions",
		ArgsUsage: "GROUP MEMBER...",
		Description: `A static member (group.instance.id) that has crashed keeps its partitions until its session
expires. MEMBER is an instance ID or member ID, as shown by balsa group describe. A member that is still running
rejoins the group.

Examples:
  balsa group remove-member billing billing-3 --dry-run
  balsa group remove-member billing billing-3`,
		Flags:  base.ClientFlags(base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: groupRemoveMember,
	}
}

func groupRemoveMember(c *cli.Context) error {
	args := c.Args().Slice()
	group, names := args[0], args[1:]
	type row struct {
		Member     string             `json:"member"`
		Instance   string             `json:"instance,omitempty"`
		Partitions map[string][]int32 `json:"partitions"`
		Status     string             `json:"status"`
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		s, err := operations.DescribeGroup(ctx, adm, group)
		if err != nil {
			return err
		}
		if s.Type == operations.TypeRocketMQ {
			return fmt.Errorf("group %s has RocketMQ clients, which leave when they disconnect; use balsa connection close --client", group)
		}
		var members []operations.GroupMember
		for _, name := range names {
			i := slices.IndexFunc(s.Members, func(m operations.GroupMember) bool { return m.Instance == name || m.Member == name })
			if i < 0 {
				return base.Errorf(base.ExitNotFound, "group %s has no member %s; balsa group describe %s lists them", group, name, group)
			}
			members = append(members, s.Members[i])
		}
		if !c.Bool("dry-run") {
			if ok, err := base.ConfirmEffects(c, "this removes "+base.ShortList(names)+" from group "+group); !ok {
				return err
			}
		}
		ctx, cancel := base.WithTimeLimit(c, "timeout")
		defer cancel()
		rows, table, failures := []row{}, [][]string(nil), []error(nil)
		for _, m := range members {
			status := "would be removed"
			if !c.Bool("dry-run") {
				if err := removeMember(ctx, adm, group, m); err != nil {
					failures = append(failures, err)
					continue
				}
				status = "removed"
			}
			rows = append(rows, row{m.Member, m.Instance, m.Partitions, status})
			table = append(table, []string{m.Member, cmp.Or(m.Instance, "-"), m.PartitionsText(), status})
		}
		return base.ShowWith(c, rows, []string{"MEMBER", "INSTANCE", "PARTITIONS", "STATUS"}, table, errors.Join(failures...))
	})
}

// removeMember sends a leave request on behalf of a member. A member that has already left is not an error.
func removeMember(ctx context.Context, adm operations.Client, group string, m operations.GroupMember) error {
	var err error
	if m.Share {
		req := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: m.Member, MemberEpoch: -1}
		var resp *kmsg.ShareGroupHeartbeatResponse
		if resp, err = req.RequestWith(ctx, adm.Kafka); err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
	} else if m.Streams != nil {
		err = leaveStreamsGroup(ctx, adm, group, m)
	} else if m.Epoch != nil && !m.Classic {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = group, m.Member, -1
		if m.Instance != "" {
			req.InstanceID = &m.Instance
		}
		var resp *kmsg.ConsumerGroupHeartbeatResponse
		if resp, err = req.RequestWith(ctx, adm.Kafka); err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
	} else {
		req := kmsg.NewPtrLeaveGroupRequest()
		leaving := kmsg.NewLeaveGroupRequestMember()
		leaving.MemberID = m.Member
		if m.Instance != "" {
			leaving.InstanceID = &m.Instance
		}
		leaving.Reason = new("removed with balsa")
		req.Group, req.MemberID, req.Members = group, m.Member, append(req.Members, leaving) // MemberID is for brokers before Kafka 2.4
		var resp *kmsg.LeaveGroupResponse
		if resp, err = req.RequestWith(ctx, adm.Kafka); err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
			for _, a := range resp.Members {
				err = errors.Join(err, kerr.ErrorForCode(a.ErrorCode))
			}
		}
	}
	if err == nil || errors.Is(err, kerr.UnknownMemberID) {
		return nil
	}
	return operations.GroupError(group, fmt.Errorf("member %s: %w", m.Member, err), "")
}
