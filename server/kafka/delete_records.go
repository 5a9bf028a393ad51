package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
)

// DeleteRecords (key 21, versions 0 to 2)
//
// Advances a partition's log start offset; -1 means the high watermark. The response is sent once the change is
// committed.

// onlyCompacted reports whether cleanup.policy is only compact, which forbids DeleteRecords. An empty policy allows it
// (KIP-1161).
func (s *Server) onlyCompacted(t *meta.Topic) bool {
	if !config.Compacts(t.Configs, s.config()) {
		return false
	}
	settings, _ := config.ResolveTopic(t.Configs, s.config()) // Unknown settings do not affect the others.
	return !settings.CleanupDelete
}

func handleDeleteRecords(s *Server, r *requestContext, req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()
	img := s.image()
	var g errgroup.Group
	g.SetLimit(lookupsAtOnce)
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	for i := range req.Topics {
		rt, out := &req.Topics[i], &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(rt.Partitions))
		t := img.Topic(rt.Topic)
		for j := range rt.Partitions {
			rp, op := &rt.Partitions[j], &out.Partitions[j]
			*op = kmsg.DeleteRecordsResponseTopicPartition{Partition: rp.Partition, LowWatermark: -1}
			switch {
			case !knownPartition(t, rp.Partition):
				op.ErrorCode = protocol.UnknownTopicOrPartition
			case t.Internal:
				op.ErrorCode = protocol.InvalidTopicException
			case s.onlyCompacted(t):
				op.ErrorCode = protocol.PolicyViolation
			case rp.Offset < -1:
				op.ErrorCode = protocol.OffsetOutOfRange
			default:
				g.Go(func() error {
					p, _, err := s.leaderOf(t, rp.Partition, -1)
					if err == nil {
						op.LowWatermark, err = p.DeleteRecords(ctx, rp.Offset)
					}
					if err != nil {
						op.LowWatermark, op.ErrorCode = -1, codeOf(err)
					}
					return nil
				})
			}
		}
	}
	_ = g.Wait()
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			s.m.failed(resp.Topics[i].Partitions[j].ErrorCode)
		}
	}
}
