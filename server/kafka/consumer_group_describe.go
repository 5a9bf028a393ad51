package kafka

// ConsumerGroupDescribe (key 69, versions 0 to 1)
//
// Describes KIP-848 groups.

import "github.com/twmb/franz-go/pkg/kmsg"

func handleConsumerGroupDescribe(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.ConsumerGroupDescribeRequest)
	req.Groups = dedupe(req.Groups, itself)
	return s.groups.ConsumerGroupDescribe(r.ctx, req), nil
}
