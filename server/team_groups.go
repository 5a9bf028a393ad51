package server

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server/admin/management"
)

// teamGroups implements management.Groups.
type teamGroups struct{ s *Server }

// ask sends a request to a broker with the cluster's permissions.
func (g teamGroups) ask(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	node, kafka := g.s.node.Load(), g.s.kafkaServer()
	switch {
	case kafka == nil:
		return nil, errStarting
	case broker == node.Self():
		return kafka.ServeForwarded(ctx, broker, req)
	}
	return node.Forward(ctx, broker, req)
}

// In implements management.Groups.
func (g teamGroups) In(ctx context.Context, vhost string) (groups []management.Group, _ error) {
	node := g.s.node.Load()
	offsets := node.Image().Topic(g.s.groups.Topic())
	if offsets == nil {
		return nil, nil
	}

	// A partition without a leader would hide its groups.
	coordinators := map[int32]bool{}
	for p := range int32(len(offsets.Partitions)) {
		leader, ok := node.Leader(offsets.ID, p)
		if !ok {
			return nil, fmt.Errorf("partition %d of %s has no leader", p, offsets.Name)
		}
		coordinators[leader.Node] = true
	}

	for broker := range coordinators {
		response, err := g.ask(ctx, broker, &kmsg.ListGroupsRequest{Version: 5})
		if err != nil {
			return nil, err
		}
		list := response.(*kmsg.ListGroupsResponse)
		if err := kerr.ErrorForCode(list.ErrorCode); err != nil {
			return nil, fmt.Errorf("broker %d: %w", broker, err)
		}
		for _, listed := range list.Groups {
			if meta.QualifierOf(listed.Group) == vhost {
				hasMembers := listed.GroupState != "Empty"
				groups = append(groups, management.Group{
					Name: listed.Group, Coordinator: broker, HasMembers: hasMembers,
				})
			}
		}
	}
	slices.SortFunc(groups, func(a, b management.Group) int { return strings.Compare(a.Name, b.Name) })
	return groups, nil
}

// Delete implements management.Groups.
func (g teamGroups) Delete(ctx context.Context, groups []management.Group) []error {
	errs := make([]error, len(groups))
	for i, group := range groups {
		request := &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{group.Name}}
		response, err := g.ask(ctx, group.Coordinator, request)
		if err != nil {
			errs[i] = err
			continue
		}
		for _, result := range response.(*kmsg.DeleteGroupsResponse).Groups {
			if result.ErrorCode != kerr.GroupIDNotFound.Code {
				errs[i] = kerr.ErrorForCode(result.ErrorCode)
			}
		}
	}
	return errs
}
