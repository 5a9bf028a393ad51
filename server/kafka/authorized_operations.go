package kafka

// Authorized operations (KIP-430) tell a client what it may do with a topic, a group or the cluster. They are part of
// Metadata, DescribeTopicPartitions, DescribeCluster, and the APIs that describe groups.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
)

// The operations that apply to each resource type, as bit masks of Kafka's operation codes.
const (
	common = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs

	topicOperations = common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationCreate |
		1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter
	groupOperations   = common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete
	clusterOperations = common | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationClusterAction |
		1<<kmsg.ACLOperationIdempotentWrite
)

// withOperations wraps a handler to add the authorized operations to its response, if the request asks for them.
func withOperations(handle handler) handler {
	return func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
		resp, err := handle(s, r, req)
		if err == nil && resp != nil {
			s.addOperations(r, req, resp)
		}
		return resp, err
	}
}

// operations returns the operations that the client may perform on a resource, out of those in the argument `all`. For
// the cluster, it returns none unless the client has Describe.
func (s *Server) operations(r *requestContext, t kmsg.ACLResourceType, name string, all auth.Operations) int32 {
	allowed := s.guard.Allowed(r.identity, t, name)
	if t == aCluster && !allowed.Has(opDescribe) {
		return 0
	}
	return int32(allowed & all)
}

func (s *Server) addOperations(r *requestContext, req kmsg.Request, resp kmsg.Response) {
	cluster := func() int32 { return s.operations(r, aCluster, r.ownCluster(), clusterOperations) }
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		req := req.(*kmsg.MetadataRequest)
		if req.IncludeClusterAuthorizedOperations {
			resp.AuthorizedOperations = cluster()
		}
		for i := range resp.Topics {
			if t := &resp.Topics[i]; req.IncludeTopicAuthorizedOperations && t.ErrorCode == 0 {
				t.AuthorizedOperations = s.operations(r, aTopic, *t.Topic, topicOperations)
			}
		}
	case *kmsg.DescribeTopicPartitionsResponse: // as in Kafka, this API always includes the operations
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 {
				t.AuthorizedOperations = s.operations(r, aTopic, *t.Topic, topicOperations)
			}
		}
	case *kmsg.DescribeClusterResponse:
		if req.(*kmsg.DescribeClusterRequest).IncludeClusterAuthorizedOperations && resp.ErrorCode == 0 {
			resp.ClusterAuthorizedOperations = cluster()
		}
	case *kmsg.DescribeGroupsResponse:
		for i := range resp.Groups {
			if g := &resp.Groups[i]; req.(*kmsg.DescribeGroupsRequest).IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = s.operations(r, aGroup, g.Group, groupOperations)
			}
		}
	case *kmsg.ShareGroupDescribeResponse:
		for i := range resp.Groups {
			if g := &resp.Groups[i]; req.(*kmsg.ShareGroupDescribeRequest).IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = s.operations(r, aGroup, g.GroupID, groupOperations)
			}
		}
	case *kmsg.StreamsGroupDescribeResponse:
		wanted := req.(*kmsg.StreamsGroupDescribeRequest).IncludeAuthorizedOperations
		for i := range resp.Groups {
			if g := &resp.Groups[i]; wanted && g.ErrorCode == 0 {
				g.AuthorizedOperations = s.operations(r, aGroup, g.Group, groupOperations)
			}
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for i := range resp.Groups {
			if g := &resp.Groups[i]; req.(*kmsg.ConsumerGroupDescribeRequest).IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = s.operations(r, aGroup, g.Group, groupOperations)
			}
		}
	}
}
