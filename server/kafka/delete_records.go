package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/gateway"
)

// DeleteRecords (key 21, versions 0 to 2)
//
// Advances a partition's log start offset; -1 means the high watermark. The response is sent once the change is
// committed.

func handleDeleteRecords(
	s *Server, r *requestContext, req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse,
) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()
	var deletions []*gateway.RecordDeletion
	var results []*kmsg.DeleteRecordsResponseTopicPartition // of the deletions
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := &resp.Topics[i]
		out.Topic = t.Topic
		out.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			at := gateway.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			deletions = append(deletions, &gateway.RecordDeletion{TopicPartition: at, Offset: p.Offset})
			results = append(results, &out.Partitions[j])
		}
	}

	for i, err := range r.admin(req.Key(), false, nil).DeleteRecords(ctx, deletions, s.currentLeader) {
		result := results[i]
		result.Partition = deletions[i].Partition
		result.LowWatermark = deletions[i].LogStart
		if err != nil {
			result.LowWatermark = -1
			result.ErrorCode, _ = adminError(err)
			s.m.failed(result.ErrorCode)
		}
	}
}

// currentLeader is leaderOf for a request that names no leader epoch.
func (s *Server) currentLeader(t *meta.Topic, id int32) (*partition.Partition, error) {
	p, _, err := s.leaderOf(t, id, -1)
	return p, err
}
