package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

func TestDescribeQuorum(t *testing.T) {
	s := adminServer(t, newMetaNode(1, 2, 3), nil)
	req := kmsg.NewPtrDescribeQuorumRequest()
	for _, topic := range []string{"__cluster_metadata", "other"} {
		rt := kmsg.NewDescribeQuorumRequestTopic()
		rt.Topic, rt.Partitions = topic, []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}
		req.Topics = append(req.Topics, rt)
	}
	for v := int16(0); v <= 2; v++ {
		resp := call[*kmsg.DescribeQuorumResponse](t, s, req, v)
		if code := resp.Topics[1].Partitions[0].ErrorCode; code != protocol.UnknownTopicOrPartition {
			t.Errorf("another topic: %s", protocol.ErrorName(code))
		}
		p := resp.Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.LeaderID != 2 || p.LeaderEpoch != 4 || p.HighWatermark != 90 || len(p.CurrentVoters) != 2 || len(p.Observers) != 1 {
			t.Fatalf("%+v", p)
		}
		behind, leader, silent := p.CurrentVoters[0], p.CurrentVoters[1], p.Observers[0]
		if behind.LogEndOffset != 80 || leader.LogEndOffset != 91 || silent.LogEndOffset != -1 {
			t.Errorf("%+v", p)
		}
		if v >= 1 && fmt.Sprint(behind.LastFetchTimestamp, behind.LastCaughtUpTimestamp, leader.LastCaughtUpTimestamp, silent.LastFetchTimestamp) != "5000 -1 5000 -1" {
			t.Errorf("%+v", p)
		}
		if v >= 2 && (len(resp.Nodes) != 2 || resp.Nodes[0].Listeners[0].Host != "out") {
			t.Errorf("%+v", resp.Nodes)
		}
	}
}

func TestUnregisterBroker(t *testing.T) {
	n := cutOff{newMetaNode(1, 2, 3), []int32{3}}
	_, addr := startServer(t, n, nil)
	c := dialRaw(t, addr)
	unregister := func(id int32) int16 {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = id
		return c.ask(req, 0).(*kmsg.UnregisterBrokerResponse).ErrorCode
	}
	for _, x := range []struct {
		id   int32
		code int16
	}{{2, protocol.InvalidRequest}, {3, 0}, {3, protocol.BrokerIDNotRegistered}} {
		if code := unregister(x.id); code != x.code {
			t.Errorf("broker %d: %s", x.id, protocol.ErrorName(code))
		}
	}
	if img := n.Image(); img.Brokers[3] != nil || img.Brokers[2] == nil {
		t.Error("broker 3 alone should be gone")
	}
}

// A client that reaches an unexpected broker or cluster is told to bootstrap again (KIP-1242).
func TestMisroutedClients(t *testing.T) {
	n := newMetaNode(1, 2)
	_, addr := startServer(t, n, nil)
	c := dialRaw(t, addr)
	ours, other := "c1", "c2"
	for _, x := range []struct {
		cluster *string
		node    int32
		code    int16
	}{
		{nil, -1, 0},
		{&ours, 1, 0},
		{&ours, 2, protocol.RebootstrapRequired},
		{&other, 1, protocol.RebootstrapRequired},
		{&ours, -1, protocol.InvalidRequest},
		{nil, 1, protocol.InvalidRequest},
	} {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion, req.ClusterID, req.NodeID = "a", "1", x.cluster, x.node
		if resp := c.ask(req, 5).(*kmsg.ApiVersionsResponse); resp.ErrorCode != x.code {
			t.Errorf("%+v: %s", x, protocol.ErrorName(resp.ErrorCode))
		}
	}
}
