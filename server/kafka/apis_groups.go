package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/group/topology"
)

// groupAPIs are the APIs of consumer groups and committed offsets. A handler that does more than call the coordinator
// has its own file.
var groupAPIs = []apiHandler{
	// From version 10 on the topics are named by ID. A commit is as durable as any record.
	{key: protocol.OffsetCommit, handle: byGroups((*group.Coordinator).OffsetCommit), maxBytes: 1 << 20},
	{key: protocol.OffsetFetch, handle: handleOffsetFetch},
	{key: protocol.FindCoordinator, handle: typed(handleFindCoordinator)},
	{key: protocol.JoinGroup, handle: handleJoinGroup, maxBytes: 2 << 20}, // a member repeats its topic list for each protocol
	{key: protocol.Heartbeat, handle: byGroups((*group.Coordinator).Heartbeat)},
	{key: protocol.LeaveGroup, handle: byGroups((*group.Coordinator).LeaveGroup)},
	{key: protocol.SyncGroup, handle: handleSyncGroup, maxBytes: 4 << 20}, // the leader sends all members' assignments
	// Up to version 4, the client first adds the group to the transaction (AddOffsetsToTxn), and the coordinator only
	// verifies that it did. From version 5 (KIP-890), the coordinator adds the group itself.
	{key: protocol.TxnOffsetCommit, handle: byGroups((*group.Coordinator).TxnOffsetCommit), maxBytes: 1 << 20},
	{key: protocol.DescribeGroups, handle: withOperations(handleDescribeGroups)},
	// ListGroups names the groups that this broker coordinates. Clients ask every broker.
	{key: protocol.ListGroups, handle: byGroups((*group.Coordinator).ListGroups)},
	{key: protocol.DeleteGroups, handle: typed(handleDeleteGroups)},
	{key: protocol.OffsetDelete, handle: refusable(handleOffsetDelete)},
	{key: protocol.ConsumerGroupHeartbeat, handle: handleConsumerGroupHeartbeat},
	{key: protocol.ConsumerGroupDescribe, handle: withOperations(handleConsumerGroupDescribe)},
	// A topology that is somewhat above its limit still gets an error that names the limit.
	{key: protocol.StreamsGroupHeartbeat, handle: handleStreamsGroupHeartbeat, maxBytes: 2 * topology.MaxBytes},
	{key: protocol.StreamsGroupDescribe, handle: withOperations(handleStreamsGroupDescribe)},
}

// byGroups returns a handler that passes the request to a method of the group coordinator.
func byGroups[Req kmsg.Request, Resp kmsg.Response](
	answer func(*group.Coordinator, context.Context, Req) Resp,
) handler {
	return func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
		return answer(s.groups, r.ctx, req.(Req)), nil
	}
}
