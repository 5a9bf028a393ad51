package kafka

// CreatePartitions (key 37, versions 0 to 3)

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

func handleCreatePartitions(s *Server, r *requestContext, req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()

	twice := duplicates(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	answered := seen[string]{}
	quota := s.mutations(r, req.Version >= 3)
	img := s.node.Image()
	grown := int64(0)
	for i := range req.Topics {
		t := &req.Topics[i]
		name := detach(t.Topic)
		if answered.again(name) {
			continue
		}
		rt := kmsg.NewCreatePartitionsResponseTopic()
		rt.Topic = name
		var assignment [][]int32 // nil lets the cluster choose; an empty assignment is an error
		if t.Assignment != nil {
			assignment = make([][]int32, 0, len(t.Assignment))
		}
		for _, a := range t.Assignment {
			assignment = append(assignment, a.Replicas)
		}
		topic := img.Topic(name)
		if topic != nil {
			grown += max(0, int64(t.Count)-int64(len(topic.Partitions)))
		}
		var err error
		switch {
		case twice[name]:
			err = apiError(protocol.InvalidRequest, "Duplicate topic name.")
		case topic == nil:
			err = apiError(protocol.UnknownTopicOrPartition, "This server does not host this topic-partition.")
		case topic.Internal:
			err = refuseInternal(name)
		case grown > maxPartitionsPerRequest:
			err = apiError(protocol.PolicyViolation, fmt.Sprintf("Excessively large number of partitions per request: the limit is %d.", maxPartitionsPerRequest))
		case !req.ValidateOnly && !quota.Take(max(0, int(t.Count)-len(topic.Partitions))):
			err = mutationRefused()
		case ctx.Err() != nil:
			err = ctx.Err()
		default:
			err = s.node.CreatePartitions(ctx, name, t.Count, assignment, req.ValidateOnly)
		}
		rt.ErrorCode, rt.ErrorMessage = adminError(err)
		resp.Topics = append(resp.Topics, rt)
	}
	s.mutated(r, quota)
}
