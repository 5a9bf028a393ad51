package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

func handleAlterPartitionReassignments(
	s *Server, r *requestContext,
	req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse,
) error {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()
	type result = kmsg.AlterPartitionAssignmentsResponseTopicPartition
	var moves []gateway.Move
	var results []*result // of the moves
	named := seen[topicPartition]{}
	for _, t := range req.Topics {
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic = detach(t.Topic)
		rt.Partitions = make([]result, len(t.Partitions))
		for k, p := range t.Partitions {
			var move gateway.Move
			move.Reassignment = admin.Reassignment{Topic: rt.Topic, Partition: p.Partition, Nodes: p.Replicas}
			if named.again(topicPartition{rt.Topic, p.Partition}) {
				move.Malformed = apiError(protocol.InvalidRequest, "Duplicate partition.")
			}
			rt.Partitions[k].Partition = p.Partition
			moves = append(moves, move)
			results = append(results, &rt.Partitions[k])
		}
		resp.Topics = append(resp.Topics, rt)
	}

	factorMayChange := req.Version < 1 || req.AllowReplicationFactorChange
	errs, refused := r.admin(req.Key(), false, nil).Reassign(ctx, factorMayChange, moves)
	if refused != nil {
		return refused
	}
	for i, err := range errs {
		results[i].ErrorCode, results[i].ErrorMessage = adminError(err)
		s.m.failed(results[i].ErrorCode)
	}
	return nil
}
