package kafka

// DescribeGroups (key 15, versions 0 to 6)
//
// Describes classic groups.

import "github.com/twmb/franz-go/pkg/kmsg"

func handleDescribeGroups(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.DescribeGroupsRequest)
	req.Groups = dedupe(req.Groups, itself)
	return s.groups.DescribeGroups(r.ctx, req), nil
}
