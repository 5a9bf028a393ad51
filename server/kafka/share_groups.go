package kafka

// ShareGroupHeartbeat (key 76, version 1), ShareGroupDescribe (key 77, version 1), DescribeShareGroupOffsets (key 90,
// versions 0 to 1), AlterShareGroupOffsets (key 91, version 0) and DeleteShareGroupOffsets (key 92, version 0)
//
// The group coordinator serves them. Deviation from Kafka: each member is assigned all partitions of its topics.

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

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
	{key: protocol.AlterShareOffsets, handle: refusable(handleAlterShareOffsets)},
	{key: protocol.DeleteShareOffsets, handle: refusable(handleDeleteShareOffsets)},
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

// topicsOfShareGroup lists the topics that a share group has read.
func (s *Server) topicsOfShareGroup(r *requestContext, id string) (topics []string, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, coordinatorWait)
	defer cancel()
	coordinator := s.findCoordinator(r, ctx, coordinatorOfGroup, id)
	if coordinator.ErrorCode != 0 {
		return nil, codeError(coordinator.ErrorCode)
	}

	// A coordinator that has just been elected must load its groups first.
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: id}}
	described := s.describeShareGroupAt(ctx, coordinator.NodeID, req)
	for described.ErrorCode != 0 && kerr.IsRetriable(kerr.ErrorForCode(described.ErrorCode)) {
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			break
		}
		described = s.describeShareGroupAt(ctx, coordinator.NodeID, req)
	}
	if described.ErrorCode != 0 && described.ErrorCode != kerr.GroupIDNotFound.Code {
		return nil, codeError(described.ErrorCode)
	}

	for _, t := range described.Topics {
		topics = append(topics, t.Topic)
	}
	return topics, nil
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
