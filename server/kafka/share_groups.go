package kafka

// ShareGroupHeartbeat (key 76, version 1), ShareGroupDescribe (key 77, version 1), DescribeShareGroupOffsets (key 90,
// versions 0 to 1), AlterShareGroupOffsets (key 91, version 0) and DeleteShareGroupOffsets (key 92, version 0)
//
// The group coordinator serves them. Deviation from Kafka: each member is assigned all partitions of its topics.

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// shareAPIs are the APIs of share groups (KIP-932).
var shareAPIs = []apiHandler{
	{key: protocol.ShareGroupHeartbeat, handle: handleShareGroupHeartbeat},
	{key: protocol.ShareGroupDescribe, handle: withOperations(handleShareGroupDescribe)},
	{key: protocol.ShareFetch, maxBytes: 1 << 20}, // encoded by hand, see share_fetch.go
	{key: protocol.ShareAcknowledge, handle: typed(handleShareAcknowledge), maxBytes: 1 << 20},
	{key: protocol.DescribeShareOffsets, handle: handleDescribeShareOffsets},
	{key: protocol.AlterShareOffsets, handle: byGroups((*group.Coordinator).AlterShareGroupOffsets)},
	{key: protocol.DeleteShareOffsets, handle: byGroups((*group.Coordinator).DeleteShareGroupOffsets)},
}

func handleShareGroupHeartbeat(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
	client := group.Client{ID: r.clientID, Host: "/" + r.identity.Host}
	return s.groups.ShareGroupHeartbeat(r.ctx, client, req.(*kmsg.ShareGroupHeartbeatRequest)), nil
}

func handleShareGroupDescribe(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.ShareGroupDescribeRequest)
	req.GroupIDs = dedupe(req.GroupIDs, itself)
	return s.groups.ShareGroupDescribe(r.ctx, req), nil
}

func handleDescribeShareOffsets(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.DescribeShareGroupOffsetsRequest)
	req.Groups = dedupe(req.Groups, func(g kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID })
	return s.groups.DescribeShareGroupOffsets(r.ctx, req), nil
}

func onShareGroup(op kmsg.ACLOperation) accessRule { return onOne("GroupID", "group", aGroup, op) }

// onDeadLetterTopic authorizes a change of a group's dead-letter topic. The check happens here because the brokers
// later create and write that topic without a client.
var onDeadLetterTopic = accessRule{
	"Write on a new dead-letter topic of a group, Create if it is missing, and Read on the group's topics",
	checkDeadLetterTopic,
}

func checkDeadLetterTopic(q *accessCheck) {
	img := q.s.image()
	q.filterList("Resources", "Resources", func(entry reflect.Value) int16 {
		if kmsg.ConfigResourceType(entry.FieldByName("ResourceType").Int()) != kmsg.ConfigResourceTypeGroupConfig {
			return 0
		}
		id := entry.FieldByName("ResourceName").String()
		now := strings.TrimSpace(img.GroupConfig(id)[config.DeadLetterTopic])
		for configs, i := entry.FieldByName("Configs"), 0; i < configs.Len(); i++ {
			value := configs.Index(i).FieldByName("Value")
			if configs.Index(i).FieldByName("Name").String() != config.DeadLetterTopic || value.IsNil() {
				continue
			}
			topic := strings.TrimSpace(value.Elem().String())
			if topic == "" || topic == now {
				continue
			}
			if !q.may(opWrite, aTopic, topic) || (img.Topic(topic) == nil && !q.mayCreate(topic)) {
				return protocol.TopicAuthorizationFailed
			}
			if code := q.codeForTopicsOf(id); code != 0 {
				return code
			}
		}
		return 0
	})
}

// codeForTopicsOf returns an error code unless the client may read every topic that a share group has read.
func (q *accessCheck) codeForTopicsOf(id string) int16 {
	ctx, cancel := context.WithTimeout(q.r.ctx, coordinatorWait)
	defer cancel()
	coordinator := q.s.findCoordinator(q.r, ctx, coordinatorOfGroup, id)
	if coordinator.ErrorCode != 0 {
		return coordinator.ErrorCode
	}

	// A coordinator that has just been elected must load its groups first.
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: id}}
	described := q.s.describeShareGroupAt(ctx, coordinator.NodeID, req)
	for described.ErrorCode != 0 && kerr.IsRetriable(kerr.ErrorForCode(described.ErrorCode)) {
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			break
		}
		described = q.s.describeShareGroupAt(ctx, coordinator.NodeID, req)
	}
	if described.ErrorCode != 0 && described.ErrorCode != kerr.GroupIDNotFound.Code {
		return described.ErrorCode
	}

	for _, t := range described.Topics {
		if !q.may(opRead, aTopic, t.Topic) {
			return protocol.TopicAuthorizationFailed
		}
	}
	return 0
}

// describeShareGroupAt asks a broker for the offsets of the one group in req.
func (s *Server) describeShareGroupAt(
	ctx context.Context, node int32, req *kmsg.DescribeShareGroupOffsetsRequest,
) kmsg.DescribeShareGroupOffsetsResponseGroup {
	if node == s.node.Self() {
		return s.groups.DescribeShareGroupOffsets(ctx, req).Groups[0]
	}
	answer, err := s.node.Forward(ctx, node, req)
	resp, ok := answer.(*kmsg.DescribeShareGroupOffsetsResponse)
	if err != nil || !ok || len(resp.Groups) != 1 {
		return kmsg.DescribeShareGroupOffsetsResponseGroup{ErrorCode: protocol.CoordinatorNotAvailable}
	}
	return resp.Groups[0]
}

func hideShareAssignments(q *accessCheck) {
	editResponse(q, func(resp *kmsg.ShareGroupDescribeResponse) {
		hidden := func(t kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition) bool {
			return !q.canDescribe(aTopic, t.Topic)
		}
		for i := range resp.Groups {
			g := &resp.Groups[i]
			if slices.ContainsFunc(g.Members, func(m kmsg.ShareGroupDescribeResponseGroupMember) bool {
				return slices.ContainsFunc(m.Assignment.TopicPartitions, hidden)
			}) {
				g.ErrorCode, g.ErrorMessage, g.Members = protocol.TopicAuthorizationFailed, new(hiddenTopics), nil
			}
		}
	})
}

// checkShareOffsets rejects the named topics that the client may not describe. If the request names none, the response
// omits such topics.
func checkShareOffsets(q *accessCheck) {
	q.filterList("Groups", "Groups", func(g reflect.Value) int16 {
		return q.codeFor(opDescribe, aGroup, g.FieldByName("GroupID").String())
	})
	named := map[string]bool{}
	for _, g := range slices.Backward(q.req.(*kmsg.DescribeShareGroupOffsetsRequest).Groups) { // iterate backward, so that the first entry of a repeated group wins
		named[g.GroupID] = g.Topics != nil
	}
	editResponse(q, func(resp *kmsg.DescribeShareGroupOffsetsResponse) {
		for i := range resp.Groups {
			g := &resp.Groups[i]
			if !named[g.GroupID] {
				g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool { return !q.canDescribe(aTopic, t.Topic) })
				continue
			}
			for j := range g.Topics {
				if t := &g.Topics[j]; !q.may(opDescribe, aTopic, t.Topic) {
					t.TopicID = [16]byte{}
					for k, p := range t.Partitions {
						t.Partitions[k] = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
							Partition: p.Partition, StartOffset: -1, LeaderEpoch: -1, Lag: -1, ErrorCode: protocol.TopicAuthorizationFailed,
						}
					}
				}
			}
		}
	})
}
