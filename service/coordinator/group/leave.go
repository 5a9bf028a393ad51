package group

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaveGroup (versions 0-5) removes the calling member, or the static members that an administrator names.
func (c *Coordinator) LeaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) *kmsg.LeaveGroupResponse {
	resp := kmsg.NewPtrLeaveGroupResponse()
	if req.Version < 3 {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	err := error(nil)
	if PlainID(req.Group) == "" {
		err = kerr.InvalidGroupID
	}
	var s *shard
	if err == nil {
		s, err = c.lead(req.Group)
	}
	if err == nil {
		err = s.decide(ctx, req.Group, func(g *group) error {
			resp.Members = s.leave(g, req.Members)
			return nil
		})
	}
	if err != nil { // do not use resp, because the function above may still be writing to it
		return &kmsg.LeaveGroupResponse{ErrorCode: code(err)}
	}
	if req.Version < 3 {
		resp.ErrorCode = resp.Members[0].ErrorCode
	}
	return resp
}

// leave removes the members and returns a result for each.
func (s *shard) leave(g *group, leaving []kmsg.LeaveGroupRequestMember) []kmsg.LeaveGroupResponseMember {
	if s.hasConsumers(g) {
		return s.leaveConsumers(g, leaving)
	}
	k := g.classic
	out := make([]kmsg.LeaveGroupResponseMember, 0, len(leaving))
	gone := 0
	for i := range leaving {
		l := &leaving[i]
		r := kmsg.LeaveGroupResponseMember{MemberID: l.MemberID, InstanceID: l.InstanceID}
		id, err := l.MemberID, error(nil)
		switch {
		case id == "" && l.InstanceID != nil && k.static[*l.InstanceID] != "":
			id = k.static[*l.InstanceID]
		case k.pending[id] != nil:
		default:
			_, err = k.validate(id, l.InstanceID)
		}
		if r.ErrorCode = code(err); err == nil {
			reason := "not given"
			if l.Reason != nil {
				reason = *l.Reason
			}
			s.c.log.Info("A member left a group", "group", g.id, "member", id, "reason", reason)
			s.removeMember(g, id)
			gone++
		}
		out = append(out, r)
	}
	if gone > 0 {
		s.afterRemoval(g, "members have left")
	}
	return out
}
