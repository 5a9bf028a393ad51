package kafka

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// Without an authorizer, all operations are reported as authorized. The bit masks are Kafka's.
func TestAuthorizedOperations(t *testing.T) {
	if topicOperations != 3576 || clusterOperations != 8096 || groupOperations != 3400 {
		t.Fatal(topicOperations, clusterOperations, groupOperations)
	}
	node, s, addr := startSolo(t, nil)
	node.topic("t", 1, nil)
	client := dialRaw(t, addr)
	for _, asked := range []bool{false, true} {
		topic, cluster := int32(math.MinInt32), int32(math.MinInt32)
		if asked {
			topic, cluster = topicOperations, clusterOperations
		}
		m := kmsg.NewPtrMetadataRequest()
		m.IncludeTopicAuthorizedOperations, m.IncludeClusterAuthorizedOperations = asked, asked
		m.Topics = []kmsg.MetadataRequestTopic{{Topic: new("t")}, {Topic: new("a b")}}
		got := client.ask(m, 9).(*kmsg.MetadataResponse)
		if got.AuthorizedOperations != cluster || got.Topics[0].AuthorizedOperations != topic || got.Topics[1].AuthorizedOperations != math.MinInt32 {
			t.Errorf("asked %v: %+v", asked, got)
		}
		c := kmsg.NewPtrDescribeClusterRequest()
		c.IncludeClusterAuthorizedOperations = asked
		if got := client.ask(c, 1).(*kmsg.DescribeClusterResponse); got.ClusterAuthorizedOperations != cluster {
			t.Errorf("asked %v: %+v", asked, got)
		}
	}
	if got := client.ask(kmsg.NewPtrDescribeTopicPartitionsRequest(), 0).(*kmsg.DescribeTopicPartitionsResponse); got.Topics[0].AuthorizedOperations != topicOperations {
		t.Errorf("%+v", got)
	}
	groups := &kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{{}, {ErrorCode: protocol.NotCoordinator}}}
	s.addOperations(&requestContext{}, &kmsg.DescribeGroupsRequest{IncludeAuthorizedOperations: true}, groups)
	consumers := &kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{{}}}
	s.addOperations(&requestContext{}, &kmsg.ConsumerGroupDescribeRequest{IncludeAuthorizedOperations: true}, consumers)
	if groups.Groups[0].AuthorizedOperations != groupOperations || groups.Groups[1].AuthorizedOperations != 0 || consumers.Groups[0].AuthorizedOperations != groupOperations {
		t.Errorf("%+v %+v", groups, consumers)
	}
}

func TestDescribeUserScramCredentials(t *testing.T) {
	s := adminServer(t, newMetaNode(1), nil)
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	if got := call[*kmsg.DescribeUserSCRAMCredentialsResponse](t, s, req, 0); got.ErrorCode != 0 || len(got.Results) != 0 {
		t.Errorf("%+v", got)
	}
	req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "a"}, {Name: "b"}, {Name: "a"}}
	got := call[*kmsg.DescribeUserSCRAMCredentialsResponse](t, s, req, 0).Results
	if len(got) != 2 || got[0].User != "a" || got[0].ErrorCode != protocol.DuplicateResource || got[1].User != "b" || got[1].ErrorCode != protocol.ResourceNotFound {
		t.Errorf("%+v", got)
	}
}
