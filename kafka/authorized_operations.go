package kafka

// Authorised operations: what the client may do with a topic, a group and the cluster, as Metadata, DescribeTopicPartitions,
// DescribeCluster, DescribeGroups, ConsumerGroupDescribe and ShareGroupDescribe tell it on request (KIP-430).

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/auth"
)

// Bits of the operations, by their numbers in Kafka's protocol.
const (
	common = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs

	topicOperations = common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationCreate |
		1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter
	groupOperations   = common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete
	clusterOperations = common | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationClusterAction |
		1<<kmsg.ACLOperationIdempotentWrite
)

type handler func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error)

// withOperations adds the authorised operations to the answers of an API, where the request asks for them.
func withOperations(handle handler) handler {
	return func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
		resp, err := handle(s, r, req)
		if err == nil && resp != nil {
			s.addOperations(r, req, resp)
		}
		return resp, err
	}
}

// operations returns what the client may do with a resource, of all that its type knows. Nobody is told of the cluster without Describe on it.
func (s *Server) operations(r *requestContext, t kmsg.ACLResourceType, name string, all auth.Operations) int32 {
	allowed := s.guard.Allowed(r.identity, t, name)
	if t == aCluster && !allowed.Has(opDescribe) {
		return 0
	}
	return int32(allowed & all)
}

func (s *Server) addOperations(r *requestContext, req kmsg.Request, resp kmsg.Response) {
	cluster := func() int32 { return s.operations(r, aCluster, auth.ClusterName, clusterOperations) }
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
	case *kmsg.DescribeTopicPartitionsResponse: // always, as in Kafka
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
	case *kmsg.ConsumerGroupDescribeResponse:
		for i := range resp.Groups {
			if g := &resp.Groups[i]; req.(*kmsg.ConsumerGroupDescribeRequest).IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = s.operations(r, aGroup, g.Group, groupOperations)
			}
		}
	}
}
