package kafka

// AlterPartitionReassignments (key 45, versions 0 to 1; KIP-455)
//
// The response is sent once the reassignment is recorded. ListPartitionReassignments shows its progress.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/protocol"
)

func handleAlterPartitionReassignments(s *Server, r *requestContext, req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()
	type result = kmsg.AlterPartitionAssignmentsResponseTopicPartition
	answer := func(rp *result, err error) {
		rp.ErrorCode, rp.ErrorMessage = adminError(err)
		s.m.failed(rp.ErrorCode)
	}
	var moves []cluster.Reassignment
	var results []*result // of the moves
	named := seen[topicPartition]{}
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic, rt.Partitions = detach(t.Topic), make([]result, len(t.Partitions))
		for k, p := range t.Partitions {
			rp := &rt.Partitions[k]
			rp.Partition = p.Partition
			if named.again(topicPartition{rt.Topic, p.Partition}) {
				answer(rp, apiError(protocol.InvalidRequest, "Duplicate partition."))
				continue
			}
			moves = append(moves, cluster.Reassignment{Topic: rt.Topic, Partition: p.Partition, Nodes: p.Replicas})
			results = append(results, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	for i, err := range s.node.Reassign(ctx, req.Version < 1 || req.AllowReplicationFactorChange, moves...) {
		answer(results[i], err)
	}
}
