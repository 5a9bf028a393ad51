package kafka

import (
	"iter"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

// DescribeTopicPartitions (key 75, version 0)
//
// Topics are sorted by name. A page is limited by the request and by max.request.partition.size.limit, and the cursor
// marks the next page. The list of eligible leader replicas is always empty, because a leader always has every
// acknowledged record.

func handleDescribeTopicPartitions(s *Server, r *requestContext, req *kmsg.DescribeTopicPartitionsRequest, resp *kmsg.DescribeTopicPartitionsResponse) {
	if c := req.Cursor; c != nil && (c.Partition < 0 || len(req.Topics) > 0 && !slices.ContainsFunc(req.Topics,
		func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic == c.Topic })) {
		for i := range req.Topics {
			out := kmsg.NewDescribeTopicPartitionsResponseTopic()
			out.Topic, out.AuthorizedOperations, out.ErrorCode = &req.Topics[i].Topic, math.MinInt32, protocol.InvalidRequest
			resp.Topics = append(resp.Topics, out)
		}
		s.m.failed(protocol.InvalidRequest)
		return
	}
	s.withLeaders(r, func() []partitionKey { return s.describeTopicPartitions(r, req, resp) })
	for i := range resp.Topics {
		s.m.failed(resp.Topics[i].ErrorCode)
	}
}

// describeTopicPartitions fills in resp and returns the partitions that are electing a leader.
func (s *Server) describeTopicPartitions(r *requestContext, req *kmsg.DescribeTopicPartitionsRequest, resp *kmsg.DescribeTopicPartitionsResponse) (electing []partitionKey) {
	resp.Topics, resp.NextCursor = nil, nil
	img := s.image()
	parts := s.leaderships(img, r.listener)
	left := s.config().RequestPartitionLimit()
	if req.ResponsePartitionLimit > 0 {
		left = min(left, int(req.ResponsePartitionLimit))
	}
	for name := range s.describedTopics(r, img, req) {
		from := 0
		if c := req.Cursor; c != nil && c.Topic == name {
			from = int(c.Partition)
		}
		out := kmsg.NewDescribeTopicPartitionsResponseTopic()
		out.Topic, out.AuthorizedOperations = &name, math.MinInt32
		t := img.Topic(name)
		if t == nil {
			out.ErrorCode = protocol.UnknownTopicOrPartition
			resp.Topics = append(resp.Topics, out)
			continue
		}
		if left <= 0 {
			next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
			next.Topic, next.Partition = name, int32(from)
			resp.NextCursor = &next
			break
		}
		out.TopicID, out.IsInternal = t.ID, t.Internal
		for i := min(from, len(t.Partitions)); i < len(t.Partitions) && left > 0; i++ {
			l := parts.of(t, &t.Partitions[i])
			if l.electing {
				electing = append(electing, partitionKey{t.ID, t.Partitions[i].ID})
			}
			p := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
			p.ErrorCode, p.Partition, p.LeaderID, p.LeaderEpoch = l.code, t.Partitions[i].ID, l.leader, l.epoch
			p.Replicas, p.ISR, p.OfflineReplicas = l.replicas, l.isr, l.offline
			p.EligibleLeaderReplicas, p.LastKnownELR = []int32{}, []int32{}
			out.Partitions = append(out.Partitions, p)
			from = i + 1
			left--
		}
		resp.Topics = append(resp.Topics, out)
		if from < len(t.Partitions) {
			next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
			next.Topic, next.Partition = name, int32(from)
			resp.NextCursor = &next
			break
		}
	}
	return electing
}

// describedTopics returns the sorted names of the requested topics, starting at the cursor. The cost of a page does not
// depend on the number of topics before and after it.
func (s *Server) describedTopics(
	r *requestContext, img *meta.Image, req *kmsg.DescribeTopicPartitionsRequest,
) iter.Seq[string] {
	first := ""
	if req.Cursor != nil {
		first = req.Cursor.Topic
	}
	if len(req.Topics) > 0 {
		var names []string
		for i := range req.Topics {
			if name := req.Topics[i].Topic; name >= first {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		return slices.Values(slices.Compact(names))
	}
	return func(yield func(string) bool) {
		all := s.guard.Everything(r.identity)
		for t := range img.TopicsFrom(first) {
			// Filter before paging, so that pages are full and the cursor reveals no hidden topic.
			shown := r.space.Shows(t) && (all || s.guard.Allows(r.identity, opDescribe, aTopic, t.Name))
			if shown && !yield(t.Name) {
				return
			}
		}
	}
}
