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

func handleDeleteGroups(s *Server, r *requestContext, req *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	answers := map[string]error{}
	errs := r.admin(req.Key(), false, nil).DeleteGroups(r.ctx, req.Groups, func(groups []string) (errs []error) {
		resp.Groups = s.deleteGroups(r, req.Version, groups)
		for _, g := range slices.Backward(resp.Groups) { // The first answer for a repeated group counts.
			answers[g.Group] = kerr.ErrorForCode(g.ErrorCode)
		}
		for _, group := range groups {
			errs = append(errs, answers[group])
		}
		return errs
	})

	for i, group := range req.Groups {
		if _, answered := answers[group]; !answered && errs[i] != nil {
			refused := kmsg.DeleteGroupsResponseGroup{Group: detach(group)}
			refused.ErrorCode, refused.ErrorMessage = s.changeError(errs[i])
			resp.Groups = append(resp.Groups, refused)
		}
	}
}

func (s *Server) deleteGroups(r *requestContext, version int16, groups []string) []kmsg.DeleteGroupsResponseGroup {
	// A forwarded request comes from RocketMQ's own call, which deletes a running group as Apache RocketMQ does.
	var members map[string]int
	if s.otherMembers != nil && !r.forwarded {
		members = s.otherMembers(r.ctx)
	}

	req := &kmsg.DeleteGroupsRequest{Version: version}
	var refused []kmsg.DeleteGroupsResponseGroup
	for _, group := range groups {
		if members[group] == 0 {
			req.Groups = append(req.Groups, group)
			continue
		}
		refused = append(refused, kmsg.DeleteGroupsResponseGroup{
			Group: group, ErrorCode: kerr.NonEmptyGroup.Code, ErrorMessage: new("the group has RocketMQ consumers"),
		})
	}
	return append(s.groups.DeleteGroups(r.ctx, req).Groups, refused...)
}
