package kafka

// SyncGroup (key 14, versions 0 to 5)
//
// The group leader sends the assignments. The other members wait for theirs, as in JoinGroup.

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func handleSyncGroup(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.SyncGroupRequest)
	for i := range req.GroupAssignment {
		req.GroupAssignment[i].MemberAssignment = bytes.Clone(req.GroupAssignment[i].MemberAssignment)
	}
	r.releaseFrame()
	return s.groups.SyncGroup(r.waitCtx, req), nil
}
