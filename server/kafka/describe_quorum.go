package kafka

// DescribeQuorum (key 55, versions 0 to 2)
//
// Describes the controller's Raft group as partition 0 of __cluster_metadata, as Kafka does. Offsets are Raft log
// indexes, and non-voters are observers. Members are polled for their progress, so the last fetch time is the time of
// their reply.

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

const metadataTopic = "__cluster_metadata"

func handleDescribeQuorum(s *Server, r *requestContext, req *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse) {
	for i := range req.Topics {
		rt := kmsg.NewDescribeQuorumResponseTopic()
		rt.Topic = req.Topics[i].Topic
		for _, p := range req.Topics[i].Partitions {
			rp := kmsg.NewDescribeQuorumResponseTopicPartition()
			rp.Partition, rp.LeaderID = p.Partition, -1
			if rt.Topic == metadataTopic && p.Partition == 0 {
				s.describeQuorum(r, &rp)
			} else {
				rp.ErrorCode = protocol.UnknownTopicOrPartition
				s.m.failed(rp.ErrorCode)
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	img := s.image()
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		if !slices.Contains(s.node.Voters(), id) {
			continue
		}
		n := kmsg.NewDescribeQuorumResponseNode()
		n.NodeID = id
		if e, ok := endpointOf(img.Brokers[id], r.listener); ok {
			e = e.seenFrom(r.view)
			n.Listeners = append(n.Listeners, kmsg.DescribeQuorumResponseNodeListener{Name: r.listener, Host: e.host, Port: uint16(e.port)})
		}
		resp.Nodes = append(resp.Nodes, n)
	}
}

func (s *Server) describeQuorum(r *requestContext, rp *kmsg.DescribeQuorumResponseTopicPartition) {
	q := s.node.Quorum(r.ctx)
	rp.LeaderID, rp.LeaderEpoch, rp.HighWatermark = q.Leader, int32(q.Term), int64(q.Committed)
	if q.Leader < 0 {
		rp.ErrorCode = protocol.LeaderNotAvailable
		s.m.failed(rp.ErrorCode)
	}
	for _, m := range q.Members {
		state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		state.ReplicaID, state.LogEndOffset = m.Node, -1
		if !m.At.IsZero() {
			state.LogEndOffset, state.LastFetchTimestamp = int64(m.Applied), m.At.UnixMilli()
			if m.Applied >= q.Committed {
				state.LastCaughtUpTimestamp = state.LastFetchTimestamp
			}
		}
		if m.Voter {
			rp.CurrentVoters = append(rp.CurrentVoters, state)
		} else {
			rp.Observers = append(rp.Observers, state)
		}
	}
}
