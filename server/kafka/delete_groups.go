package kafka

// DeleteGroups (key 42, versions 0 to 3)
//
// Deletes groups that have no members. The coordinator does not know the members that are RocketMQ clients, so they
// are checked here.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func handleDeleteGroups(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := *kreq.(*kmsg.DeleteGroupsRequest)
	// A forwarded request comes from RocketMQ's own call, which deletes a running group as Apache RocketMQ does.
	if s.otherMembers == nil || r.forwarded || len(req.Groups) == 0 {
		return s.groups.DeleteGroups(r.ctx, &req), nil
	}
	members := s.otherMembers(r.ctx)
	var refused []kmsg.DeleteGroupsResponseGroup
	req.Groups = slices.DeleteFunc(slices.Clone(req.Groups), func(group string) bool {
		if members[group] == 0 {
			return false
		}
		refused = append(refused, kmsg.DeleteGroupsResponseGroup{
			Group: group, ErrorCode: kerr.NonEmptyGroup.Code, ErrorMessage: new("the group has RocketMQ consumers"),
		})
		return true
	})
	resp := s.groups.DeleteGroups(r.ctx, &req)
	resp.Groups = append(resp.Groups, refused...)
	return resp, nil
}
