package kafka

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

// electing is a cluster whose partition has no leader for a given number of lookups.
type electing struct {
	*metaNode
	asked, until atomic.Int32
}

func (n *electing) Leader(meta.TopicID, int32) (locate.Leader, bool) {
	if n.asked.Add(1) <= n.until.Load() {
		return locate.Leader{Node: -1, Epoch: -1}, false
	}
	return locate.Leader{Node: 3, Epoch: 7}, true
}

func (n *electing) Leadership(t *meta.Topic, p *meta.Partition) (locate.Leader, []int32) {
	leader, _ := n.Leader(t.ID, p.ID)
	return leader, nil
}

// Metadata does not report a partition as leaderless during an election, because librdkafka would cache that for
// minutes.
func TestMetadataWaitsForAnElection(t *testing.T) {
	t.Parallel()
	n := &electing{metaNode: newMetaNode(1, 2, 3)}
	topic := &meta.Topic{Name: "t", ID: meta.TopicID{1}, Partitions: []meta.Partition{{Replicas: []meta.Replica{{Node: 1}, {Node: 2}, {Node: 3}}}}}
	n.img = n.img.WithTopics(topic)
	_, addr := startServer(t, n, nil)
	c := dialRaw(t, addr)
	ask := map[string]func() (code int16, leader, epoch int32){
		"Metadata": func() (int16, int32, int32) {
			p := c.ask(kmsg.NewPtrMetadataRequest(), 12).(*kmsg.MetadataResponse).Topics[0].Partitions[0]
			return p.ErrorCode, p.Leader, p.LeaderEpoch
		},
		"DescribeTopicPartitions": func() (int16, int32, int32) {
			p := c.ask(kmsg.NewPtrDescribeTopicPartitionsRequest(), 0).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].Partitions[0]
			return p.ErrorCode, p.LeaderID, p.LeaderEpoch
		},
	}
	for name, ask := range ask {
		n.asked.Store(0)
		n.until.Store(3)
		if code, leader, epoch := ask(); code != 0 || leader != 3 || epoch != 7 {
			t.Errorf("%s: %s, leader %d in epoch %d", name, protocol.ErrorName(code), leader, epoch)
		}
	}
	// If no leader is elected, only one request waits.
	n.asked.Store(0)
	n.until.Store(1 << 30)
	for range 2 {
		if code, leader, _ := ask["Metadata"](); code != protocol.LeaderNotAvailable || leader != -1 {
			t.Errorf("%s, leader %d", protocol.ErrorName(code), leader)
		}
	}
	before := n.asked.Load()
	if ask["Metadata"](); n.asked.Load() != before+2 { // one lookup to check for a leader, one for the response
		t.Errorf("the leader was looked up %d times", n.asked.Load()-before)
	}
	n.until.Store(0)
	ask["Metadata"]()
	n.asked.Store(0)
	n.until.Store(3)
	if code, leader, _ := ask["Metadata"](); code != 0 || leader != 3 {
		t.Errorf("lost again: %s, leader %d", protocol.ErrorName(code), leader)
	}
}

// A client that gets no leader from a stopping broker asks again only after seconds.
func TestStoppingBrokerFinishesItsWaitForAnElection(t *testing.T) {
	t.Parallel()
	n := &electing{metaNode: newMetaNode(1, 2, 3)}
	replicas := []meta.Replica{{Node: 1}, {Node: 2}, {Node: 3}}
	partitions := []meta.Partition{{Replicas: replicas}}
	n.img = n.img.WithTopics(&meta.Topic{Name: "t", ID: meta.TopicID{1}, Partitions: partitions})
	n.until.Store(3)
	s, _ := startServer(t, n, nil)
	stopping, stop := context.WithCancel(t.Context())
	stop()

	r := &requestContext{ctx: t.Context(), waitCtx: stopping}
	known := false
	s.withLeaders(r, func() []partitionKey {
		if _, known = n.Leader(meta.TopicID{1}, 0); known {
			return nil
		}
		return []partitionKey{{topic: meta.TopicID{1}}}
	})
	if !known {
		t.Error("the response has no leader, although the election ended in time")
	}
}

// A stopping broker transfers its partitions one after another.
func TestResponseWaitsForElectionsThatBeginMeanwhile(t *testing.T) {
	t.Parallel()
	n := &electing{metaNode: newMetaNode(1, 2, 3)}
	n.img = n.img.WithTopics(&meta.Topic{Name: "t", ID: meta.TopicID{1}, Partitions: []meta.Partition{{}, {ID: 1}}})
	s, _ := startServer(t, n, nil)
	answers := 0
	s.withLeaders(&requestContext{ctx: t.Context(), waitCtx: t.Context()}, func() []partitionKey {
		if answers++; answers > 2 {
			return nil
		}
		return []partitionKey{{topic: meta.TopicID{1}, partition: int32(answers - 1)}}
	})
	if answers != 3 {
		t.Errorf("the response was built %d times, want once more after each of two elections", answers)
	}
}

func TestProducerLearnsTheLeaderAfterATransfer(t *testing.T) {
	t.Parallel()
	n := &electing{metaNode: newMetaNode(1, 2, 3)}
	partitions := []meta.Partition{{Replicas: []meta.Replica{{Node: 1}, {Node: 2}, {Node: 3}}}}
	topic := &meta.Topic{Name: "t", ID: meta.TopicID{1}, Partitions: partitions}
	n.img = n.img.WithTopics(topic)
	var transferred atomic.Bool
	_, addr := startServer(t, n, nil, func(o *testOptions) {
		o.JustTransferred = func(meta.TopicID, int32) bool { return transferred.Load() }
	})
	c := dialRaw(t, addr)
	hint := func() int32 {
		n.asked.Store(0)
		n.until.Store(3)
		resp := c.ask(produceRequest("t", topic.ID, -1, batchOf(0, "a")), 12).(*kmsg.ProduceResponse)
		return resp.Topics[0].Partitions[0].CurrentLeader.LeaderID
	}
	if leader := hint(); leader != -1 {
		t.Errorf("without a transfer, the response has waited for the election of broker %d", leader)
	}
	transferred.Store(true)
	if leader := hint(); leader != 3 {
		t.Errorf("after a transfer, the response names the leader %d, want 3", leader)
	}
}
