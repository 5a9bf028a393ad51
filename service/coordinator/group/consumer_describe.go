package group

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// The types of members in ConsumerGroupDescribe.
const (
	memberTypeClassic  = 0
	memberTypeConsumer = 1
)

// ConsumerGroupDescribe (versions 0-1) describes groups of KIP-848.
func (c *Coordinator) ConsumerGroupDescribe(ctx context.Context, r *kmsg.ConsumerGroupDescribeRequest) *kmsg.ConsumerGroupDescribeResponse {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, id := range r.Groups {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.AuthorizedOperations = id, math.MinInt32
		err := c.checkConsumerGroups()
		var s *shard
		if err == nil {
			s, err = c.verifiedShard(ctx, id)
		}
		if err == nil {
			err = refuse(kerr.GroupIDNotFound, "Group %s not found.", id)
			s.lead.View(func(st *State) {
				if in := st.Group(id); in != nil {
					err = nil
					if in.Consumer == nil || in.isStreams() {
						err = refuse(kerr.GroupIDNotFound, "Group %s is not a consumer group.", id)
					} else {
						in.Consumer.describe(&g, c.image(), c.config().ConsumerGroupAssignors())
					}
				}
			})
		}
		g.ErrorCode, g.ErrorMessage = coordinator.Code(err), message(err)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// verifiedShard returns the shard from which a group can be described.
func (c *Coordinator) verifiedShard(ctx context.Context, id string) (*shard, error) {
	if PlainID(id) == "" {
		return nil, refuse(kerr.InvalidGroupID, "The group id is empty.")
	}
	s, err := c.lead(id)
	if err == nil {
		err = s.lead.Verify(ctx) // no stale reads (rule 16)
	}
	return s, err
}

func (c *ConsumerGroup) describe(out *kmsg.ConsumerGroupDescribeResponseGroup, img *meta.Image, assignors []string) {
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = c.stateName(), c.Epoch, c.AssignmentEpoch, c.assignor(assignors)
	describe := func(p assignor.Partitions) kmsg.Assignment {
		a := kmsg.NewAssignment()
		for _, id := range sortedTopics(p) {
			if t := img.TopicByID(meta.TopicID(id)); t != nil {
				a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: p[id]})
			}
		}
		return a
	}
	for _, id := range slices.Sorted(maps.Keys(c.Members)) {
		m := c.Members[id]
		d := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		d.MemberID, d.InstanceID, d.RackID, d.MemberEpoch = id, m.InstanceID, m.RackID, m.Epoch
		d.ClientID, d.ClientHost = m.ClientID, m.ClientHost
		d.SubscribedTopics, d.SubscribedTopicRegex = m.Topics, new(deref(m.Regex))
		d.Assignment, d.TargetAssignment = describe(m.owned()), describe(c.Target[id])
		d.MemberType = memberTypeConsumer
		if m.Classic != nil {
			d.MemberType = memberTypeClassic
		}
		out.Members = append(out.Members, d)
	}
}
