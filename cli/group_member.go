package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func groupRemoveMemberCommand() *cli.Command {
	return &cli.Command{
		Name: "remove-member", Usage: "put members out of a group, so that others get their partitions", ArgsUsage: "GROUP MEMBER...",
		Description: "A static member (group.instance.id) that died keeps its partitions until its session ends. MEMBER is its instance id or its\n" +
			"member id, as balsa group describe prints them. A member that is alive joins again.\n\n" +
			"Examples:\n" +
			"  balsa group remove-member billing billing-3 --dry-run\n" +
			"  balsa group remove-member billing billing-3",
		Flags:  clientFlags(dryRunFlag(), outputFlag()),
		Action: groupRemoveMember,
	}
}

// dryRunFlag is --dry-run of the commands that else do at once what they are told.
func dryRunFlag() cli.Flag {
	return &cli.BoolFlag{Name: "dry-run", Usage: "only say what would be done"}
}

func groupRemoveMember(c *cli.Context) error {
	args, err := arguments(c, 2, -1, "GROUP MEMBER")
	if err != nil {
		return err
	}
	group, names := args[0], args[1:]
	type row struct {
		Member     string             `json:"member"`
		Instance   string             `json:"instance,omitempty"`
		Partitions map[string][]int32 `json:"partitions"`
		Status     string             `json:"status"`
	}
	return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
		s, err := operations.DescribeGroup(ctx, adm, group)
		if err != nil {
			return err
		}
		var members []operations.GroupMember
		for _, name := range names {
			i := slices.IndexFunc(s.Members, func(m operations.GroupMember) bool { return m.Instance == name || m.Member == name })
			if i < 0 {
				return errorf(exitNotFound, "group %s has no member %s; balsa group describe %s lists them", group, name, group)
			}
			members = append(members, s.Members[i])
		}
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
		return showWith(c, rows, []string{"MEMBER", "INSTANCE", "PARTITIONS", "STATUS"}, table, errors.Join(failures...))
	})
}

// removeMember says to the coordinator what a member says when it leaves for good. It is no error if the member has gone.
func removeMember(ctx context.Context, adm operations.Client, group string, m operations.GroupMember) error {
	var err error
	if m.Share {
		req := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: m.Member, MemberEpoch: -1}
		var resp *kmsg.ShareGroupHeartbeatResponse
		if resp, err = req.RequestWith(ctx, adm.Kafka); err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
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
