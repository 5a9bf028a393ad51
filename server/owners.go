package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/service/coordinator/group/topology"
)

// partitionOwners returns the ID of the member that each partition is assigned to, in a consumer group that this broker coordinates.
func (s *Server) partitionOwners(group string) map[admin.GroupPartition]string {
	ctx, cancel := context.WithTimeout(s.ctx, trafficTime)
	defer cancel()
	owners := map[admin.GroupPartition]string{}
	assign := func(member, topic string, partitions []int32) {
		for _, p := range partitions {
			owners[admin.GroupPartition{Topic: topic, Partition: p}] = member
		}
	}
	for _, g := range s.groups.ConsumerGroupDescribe(ctx, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).Groups {
		for _, m := range g.Members {
			for _, t := range m.Assignment.TopicPartitions {
				assign(m.MemberID, t.Topic, t.Partitions)
			}
		}
	}
	if len(owners) > 0 {
		return owners
	}

	// Task N of a streams group reads partition N of each input of its subtopology.
	streams := s.groups.StreamsGroupDescribe(ctx, &kmsg.StreamsGroupDescribeRequest{Groups: []string{group}}).Groups[0]
	inputs := map[string][]string{}
	if streams.Topology != nil {
		for _, sub := range streams.Topology.Subtopologies {
			inputs[sub.SubtopologyID] = topology.Inputs(&topology.Subtopology{
				SourceTopics: sub.SourceTopics, RepartitionSourceTopics: sub.RepartitionSourceTopics,
			})
		}
	}
	for _, m := range streams.Members {
		for _, tasks := range m.Assignment.ActiveTasks {
			for _, topic := range inputs[tasks.SubtopologyID] {
				assign(m.MemberID, topic, tasks.Partitions)
			}
		}
	}

	if len(owners) > 0 {
		return owners
	}
	img := s.node.Load().Image() // A classic assignment has the names of the group's team.
	for _, g := range s.groups.DescribeGroups(ctx, &kmsg.DescribeGroupsRequest{Groups: []string{group}}).Groups {
		for _, m := range g.Members {
			var a kmsg.ConsumerMemberAssignment
			if g.ProtocolType != "consumer" || a.ReadFrom(m.MemberAssignment) != nil {
				continue
			}
			for _, t := range a.Topics {
				assign(m.MemberID, img.StoredTopicName(img.VHostOfName(group), t.Topic), t.Partitions)
			}
		}
	}
	return owners
}
