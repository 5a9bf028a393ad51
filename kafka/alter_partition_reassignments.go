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
	answered := seen[topicPartition]{}
	mayChange := req.Version < 1 || req.AllowReplicationFactorChange
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic = detach(t.Topic)
		for _, p := range t.Partitions {
			rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			rp.Partition = p.Partition
			var err error
			switch {
			case answered.again(topicPartition{rt.Topic, p.Partition}):
				err = apiError(protocol.InvalidRequest, "Duplicate partition.")
			case ctx.Err() != nil:
				err = ctx.Err()
			default:
				err = s.node.Reassign(ctx, cluster.Reassignment{Topic: rt.Topic, Partition: p.Partition, Nodes: p.Replicas}, mayChange)
			}
			rp.ErrorCode, rp.ErrorMessage = adminError(err)
			s.m.failed(rp.ErrorCode)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
}
