package records

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// printStreams prints the tasks and the topology of a streams group.
func printStreams(w io.Writer, s *operations.GroupState) error {
	if len(s.Members) > 0 {
		var rows [][]string
		for _, m := range s.Members {
			own := m.Streams
			rows = append(rows, []string{
				m.Member, cmp.Or(own.Process, "-"), cmp.Or(own.Endpoint, "-"), own.TagsText(),
				own.Active.Text(), own.Standby.Text(),
			})
		}
		fmt.Fprintln(w)
		header := []string{"MEMBER", "PROCESS", "ENDPOINT", "TAGS", "ACTIVE TASKS", "STANDBY TASKS"}
		if err := base.PrintTable(w, header, rows); err != nil {
			return err
		}
	}

	// The topology has one row for each topic, because the names of internal topics are long.
	var rows [][]string
	for _, sub := range s.Topology {
		add := func(use string, topics []string) {
			for _, topic := range topics {
				rows = append(rows, []string{sub.ID, use, topic})
			}
		}
		add("source", sub.Sources)
		add("repartition source", sub.RepartitionSources)
		add("repartition sink", sub.RepartitionSinks)
		add("changelog", sub.Changelogs)
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return base.PrintTable(w, []string{"SUBTOPOLOGY", "ROLE", "TOPIC"}, rows)
}

// leaveStreamsGroup sends the heartbeat with which a member leaves for good. The Kafka client does not route it.
func leaveStreamsGroup(ctx context.Context, adm operations.Client, group string, m operations.GroupMember) error {
	coordinator := adm.FindGroupCoordinators(ctx, group)[group]
	if coordinator.Err != nil {
		return coordinator.Err
	}
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group = group
	req.MemberID = m.Member
	req.MemberEpoch = -1
	if m.Instance != "" {
		req.InstanceID = &m.Instance
	}
	resp, err := adm.Kafka.Broker(int(coordinator.NodeID)).RetriableRequest(ctx, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode)
}
