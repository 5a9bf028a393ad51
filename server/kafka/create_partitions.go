package kafka

// CreatePartitions (key 37, versions 0 to 3)

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

func handleCreatePartitions(s *Server, r *requestContext, req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()

	twice := duplicates(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	answered := seen[string]{}
	quota := r.client.ChangesFor(r.clientID, req.Version >= 3)
	admin := r.admin(req.Key(), req.ValidateOnly, quota)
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
		added := int64(0)
		if topic := img.Topic(name); topic != nil {
			added = max(0, int64(t.Count)-int64(len(topic.Partitions)))
		}

		growth := gateway.Growth{Topic: name, Count: t.Count, Assignment: assignment}
		switch {
		case twice[name]:
			growth.Malformed = apiError(protocol.InvalidRequest, "Duplicate topic name.")
		case img.Topic(name) != nil && grown+added > maxPartitionsPerRequest:
			growth.Malformed = errTooManyPartitions
		}
		err := admin.GrowTopic(ctx, growth)
		if !isDenied(err) {
			grown += added
		}
		rt.ErrorCode, rt.ErrorMessage = s.changeError(err)
		resp.Topics = append(resp.Topics, rt)
	}
	s.mutated(r, quota)
}
