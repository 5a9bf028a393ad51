package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

func listOffsets(topic string, ts int64, partitions ...int32) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic = topic
	for _, p := range partitions {
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = p, ts, -1
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	return req
}

func TestListOffsets(t *testing.T) {
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 1, nil)
	node.topic("empty", 1, nil)
	c := dialRaw(t, addr)
	base := time.Now().UnixMilli() - 100_000
	for i := range 3 { // offsets 0-2, 3-5, 6-8; times base + 0, 10, 20 ...
		b := record.Builder{Codec: int8(i)}
		for j := range 3 {
			b.Add(base+int64(30*i+10*j), nil, fmt.Append(nil, i, j))
		}
		c.ask(produceRequest("t", topic.ID, -1, b.Build()), 9)
	}
	for _, x := range []struct {
		topic   string
		ts      int64
		version int16
		offset  int64
		time    int64
		code    int16
	}{
		{"t", -1, 1, 9, -1, 0},
		{"t", -2, 1, 0, -1, 0},
		{"t", -3, 7, 8, base + 80, 0},
		{"t", -3, 6, -1, -1, protocol.UnsupportedVersion},
		{"t", -4, 8, 0, -1, 0},
		{"t", -5, 9, -1, -1, 0},
		{"t", -6, 11, -1, -1, 0},
		{"t", -6, 10, -1, -1, protocol.UnsupportedVersion},
		{"t", -7, 11, -1, -1, protocol.UnsupportedVersion},
		{"t", base, 1, 0, base, 0},
		{"t", base + 35, 1, 4, base + 40, 0}, // inside a compressed batch
		{"t", base + 80, 4, 8, base + 80, 0},
		{"t", base + 81, 4, -1, -1, 0},
		{"empty", -1, 11, 0, -1, 0},
		{"empty", -3, 11, -1, -1, 0},
		{"nope", -1, 11, -1, -1, protocol.UnknownTopicOrPartition},
	} {
		p := c.ask(listOffsets(x.topic, x.ts, 0), x.version).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if p.ErrorCode != x.code || p.Offset != x.offset || p.Timestamp != x.time {
			t.Errorf("%s %d v%d: %+v", x.topic, x.ts, x.version, p)
		}
		if x.version >= 4 && (p.LeaderEpoch >= 1) != (p.Offset >= 0) {
			t.Errorf("%s %d: offset %d of epoch %d", x.topic, x.ts, p.Offset, p.LeaderEpoch)
		}
	}
	// Twice in one request, and a stale epoch.
	resp := c.ask(listOffsets("t", -1, 0, 0), 4).(*kmsg.ListOffsetsResponse)
	if resp.Topics[0].Partitions[1].ErrorCode != protocol.InvalidRequest {
		t.Errorf("%+v", resp)
	}
	req := listOffsets("t", -1, 0)
	req.Topics[0].Partitions[0].CurrentLeaderEpoch = 0
	if p := c.ask(req, 4).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != protocol.FencedLeaderEpoch {
		t.Errorf("%+v", p)
	}
	node.away.Store(true)
	if p := c.ask(listOffsets("t", -1, 0), 4).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != protocol.NotLeaderOrFollower {
		t.Errorf("%+v", p)
	}
}

// With the debugging replica ID, every replica answers from its own log. Other IDs still need the leader.
func TestListOffsetsOfEachReplica(t *testing.T) {
	t.Parallel()
	nodes, cl := realBrokers(t, []string{"a", "b", "c", "d"}, nil)
	ctx := testContext(t)
	_, err := adminOf(cl).CreateTopic(ctx, 1, 3, nil, "t")
	testkit.Must(t, err)
	base := time.Now().UnixMilli()
	for i := range int64(3) {
		testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Timestamp: time.UnixMilli(base + i)}).FirstErr())
	}

	// Ask through Broker, because the client would otherwise send the request to the leader.
	list := func(broker, replicaID, epoch int32, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
		req := listOffsets("t", timestamp, 0)
		req.ReplicaID = replicaID
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
		resp, err := req.RequestWith(ctx, cl.Broker(int(broker)))
		testkit.Must(t, err)
		return resp.Topics[0].Partitions[0]
	}
	topic := nodes[0].Image().Topic("t")
	for _, node := range nodes {
		broker := node.Self()
		local, isReplica := node.Partition(topic.ID, 0)
		if !isReplica {
			if got := list(broker, -2, -1, latestTimestamp); got.ErrorCode != protocol.NotLeaderOrFollower {
				t.Errorf("broker %d, which has no replica, returned %+v, want NOT_LEADER_OR_FOLLOWER", broker, got)
			}
			continue
		}
		var leader locate.Leader
		testkit.Until(t, "the replica has applied all records and knows their leader", func() bool {
			leader, _ = node.Leader(topic.ID, 0)
			return local.HighWatermark() == 3 && leader.Epoch == local.EpochAt(2)
		})

		for timestamp, want := range map[int64]int64{
			latestTimestamp: 3, earliestTimestamp: 0, earliestLocalTimestamp: 0, maxTimestamp: 2,
			base + 1: 1, base + 3: -1,
		} {
			if got := list(broker, -2, leader.Epoch, timestamp); got.ErrorCode != 0 || got.Offset != want {
				t.Errorf("broker %d returned %+v for the timestamp %d, want offset %d", broker, got, timestamp, want)
			}
		}
		for epoch, want := range map[int32]int16{0: protocol.FencedLeaderEpoch, 1000: protocol.UnknownLeaderEpoch} {
			if got := list(broker, -2, epoch, latestTimestamp); got.ErrorCode != want {
				t.Errorf("broker %d returned %+v for epoch %d, want %s", broker, got, epoch, protocol.ErrorName(want))
			}
		}
		for _, id := range []int32{-1, 1} {
			got := list(broker, id, -1, latestTimestamp)
			if broker != leader.Node && got.ErrorCode != protocol.NotLeaderOrFollower {
				t.Errorf("follower %d returned %+v for the replica ID %d, want NOT_LEADER_OR_FOLLOWER", broker, got, id)
			}
		}
	}
}

// The isolation level applies only to consumers, whose replica ID is -1.
func TestListOffsetsIsolatesOnlyConsumers(t *testing.T) {
	t.Parallel()
	node, _, addr := startTxns(t, nil)
	topic := node.topic("t", 1, nil)
	c := dialRaw(t, addr)
	c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(1, 0, 0, "open")), 12)

	for replicaID, want := range map[int32]int64{-1: 0, -2: 1, 5: 1} {
		req := listOffsets("t", latestTimestamp, 0)
		req.ReplicaID = replicaID
		req.IsolationLevel = 1
		got := c.ask(req, 7).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.Offset != want {
			t.Errorf("read_committed with the replica ID %d returned %+v, want offset %d", replicaID, got, want)
		}
	}
}

func TestOffsetForLeaderEpoch(t *testing.T) {
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 1, nil)
	c := dialRaw(t, addr)
	c.produce(topic, 0, "a", "b", "c")
	part, _ := node.Partition(topic.ID, 0)
	epoch, _ := part.Leading()
	for v := int16(2); v <= 4; v++ {
		for _, x := range []struct {
			epoch int32
			end   int64
		}{{epoch, 3}, {epoch + 1, -1}} {
			req := kmsg.NewPtrOffsetForLeaderEpochRequest()
			rt := kmsg.NewOffsetForLeaderEpochRequestTopic()
			rt.Topic = "t"
			rp := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			rp.CurrentLeaderEpoch, rp.LeaderEpoch = epoch, x.epoch
			rt.Partitions = append(rt.Partitions, rp)
			req.Topics = append(req.Topics, rt)
			p := c.ask(req, v).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
			if p.ErrorCode != 0 || p.EndOffset != x.end {
				t.Errorf("v%d epoch %d: %+v", v, x.epoch, p)
			}
		}
	}
}

func TestDeleteRecords(t *testing.T) {
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 1, nil)
	node.topic("compacted", 1, map[string]string{"cleanup.policy": "compact"})
	node.topic("for ever", 1, map[string]string{"cleanup.policy": ""})
	c := dialRaw(t, addr)
	c.produce(topic, 0, "a", "b", "c")
	c.produce(topic, 0, "d")
	ask := func(topic string, offset int64, v int16) *kmsg.DeleteRecordsResponseTopicPartition {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = 10_000
		rt := kmsg.NewDeleteRecordsRequestTopic()
		rt.Topic = topic
		rp := kmsg.NewDeleteRecordsRequestTopicPartition()
		rp.Offset = offset
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		return &c.ask(req, v).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
	}
	for v, x := range []struct {
		topic       string
		offset, low int64
		code        int16
	}{{"t", 2, 2, 0}, {"t", 9, -1, protocol.OffsetOutOfRange}, {"t", -1, 4, 0}, {"compacted", 0, -1, protocol.PolicyViolation}, {"for ever", -1, 0, 0}, {"nope", 0, -1, protocol.UnknownTopicOrPartition}} {
		if p := ask(x.topic, x.offset, int16(v%3)); p.ErrorCode != x.code || p.LowWatermark != x.low {
			t.Errorf("%s %d: %+v", x.topic, x.offset, p)
		}
	}
	if p := only(t, c.ask(fetchOf("t", topic.ID, 3, 0), 13)); p.ErrorCode != protocol.OffsetOutOfRange || p.LogStartOffset != 4 {
		t.Errorf("%+v", p)
	}
	if p := c.ask(listOffsets("t", -2, 0), 4).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.Offset != 4 {
		t.Errorf("%+v", p)
	}
}

func TestInitProducerID(t *testing.T) {
	_, _, addr := startSolo(t, nil)
	c := dialRaw(t, addr)
	seen := map[int64]bool{}
	for v := int16(0); v <= 5; v++ {
		resp := c.ask(kmsg.NewPtrInitProducerIDRequest(), v).(*kmsg.InitProducerIDResponse)
		if resp.ErrorCode != 0 || resp.ProducerEpoch != 0 || seen[resp.ProducerID] {
			t.Fatalf("v%d: %+v", v, resp)
		}
		seen[resp.ProducerID] = true
		if v >= 3 {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.ProducerID, req.ProducerEpoch = resp.ProducerID, 4
			if next := c.ask(req, v).(*kmsg.InitProducerIDResponse); next.ProducerID != resp.ProducerID || next.ProducerEpoch != 5 {
				t.Fatalf("v%d: %+v", v, next)
			}
			req.ProducerEpoch = 1<<15 - 2
			if next := c.ask(req, v).(*kmsg.InitProducerIDResponse); next.ErrorCode != 0 || next.ProducerID == resp.ProducerID || next.ProducerEpoch != 0 {
				t.Fatalf("v%d: %+v", v, next)
			}
		}
		txn := "t"
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID = &txn
		if next := c.ask(req, v).(*kmsg.InitProducerIDResponse); next.ErrorCode != protocol.CoordinatorNotAvailable {
			t.Fatalf("v%d: %+v", v, next)
		}
	}
}

// noIDs is a node that cannot reach the controller.
type noIDs struct{ *soloNode }

func (noIDs) ProducerIDs(context.Context) (int64, int, error) {
	return 0, 0, errors.New("no controller")
}

// After COORDINATOR_NOT_AVAILABLE Java's producer would look for the coordinator of its transactional id, which is null.
func TestInitProducerIDWithoutController(t *testing.T) {
	_, addr := startServer(t, noIDs{newSolo(t)}, nil)
	resp := dialRaw(t, addr).ask(kmsg.NewPtrInitProducerIDRequest(), 5).(*kmsg.InitProducerIDResponse)
	if resp.ErrorCode != protocol.CoordinatorLoadInProgress || resp.ProducerID != -1 {
		t.Errorf("%+v", resp)
	}
}

func TestMetadataOfTopics(t *testing.T) {
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 3, nil)
	c := dialRaw(t, addr)
	ask := func(v int16, change func(*kmsg.MetadataRequestTopic)) *kmsg.MetadataResponseTopic {
		req := kmsg.NewPtrMetadataRequest()
		rt := kmsg.NewMetadataRequestTopic()
		change(&rt)
		req.Topics = append(req.Topics, rt)
		return &c.ask(req, v).(*kmsg.MetadataResponse).Topics[0]
	}
	name := func(s string) func(*kmsg.MetadataRequestTopic) {
		return func(rt *kmsg.MetadataRequestTopic) { rt.Topic = &s }
	}
	for v := int16(4); v <= 13; v++ { // earlier ones cannot forbid creation
		rt := ask(v, name("t"))
		if rt.ErrorCode != 0 || len(rt.Partitions) != 3 || v >= 10 && rt.TopicID != topic.ID {
			t.Fatalf("v%d: %+v", v, rt)
		}
		for i, p := range rt.Partitions {
			if p.ErrorCode != 0 || p.Leader != 1 || fmt.Sprint(p.Replicas, p.ISR, p.OfflineReplicas) != "[1] [1] []" || int(p.Partition) != i || v >= 7 && p.LeaderEpoch < 1 {
				t.Fatalf("v%d: %+v", v, p)
			}
		}
		if rt := ask(v, name("nope")); rt.ErrorCode != protocol.UnknownTopicOrPartition {
			t.Fatalf("v%d: %+v", v, rt)
		}
		if rt := ask(v, name("no/pe")); rt.ErrorCode != protocol.InvalidTopicException {
			t.Fatalf("v%d: %+v", v, rt)
		}
		if v >= 12 {
			if rt := ask(v, func(rt *kmsg.MetadataRequestTopic) { rt.TopicID = topic.ID }); rt.ErrorCode != 0 || *rt.Topic != "t" {
				t.Fatalf("v%d: %+v", v, rt)
			}
			if rt := ask(v, func(rt *kmsg.MetadataRequestTopic) { rt.TopicID = meta.TopicID{8} }); rt.ErrorCode != protocol.UnknownTopicID || rt.Topic != nil {
				t.Fatalf("v%d: %+v", v, rt)
			}
			// Java sends an empty name beside an ID.
			if rt := ask(v, func(rt *kmsg.MetadataRequestTopic) { rt.TopicID, rt.Topic = topic.ID, new("") }); rt.ErrorCode != 0 || *rt.Topic != "t" {
				t.Fatalf("v%d: %+v", v, rt)
			}
		} else if v >= 10 {
			if rt := ask(v, func(rt *kmsg.MetadataRequestTopic) { rt.TopicID, rt.Topic = topic.ID, new("") }); rt.ErrorCode != protocol.InvalidRequest {
				t.Fatalf("v%d: %+v", v, rt)
			}
		}
	}
	if all := c.ask(kmsg.NewPtrMetadataRequest(), 12).(*kmsg.MetadataResponse); len(all.Topics) != 1 || len(all.Brokers) != 2 {
		t.Fatalf("%+v", all)
	}
	node.silent.Store(true) // the other broker is silent, but not yet declared dead
	if all := c.ask(kmsg.NewPtrMetadataRequest(), 12).(*kmsg.MetadataResponse); len(all.Brokers) != 1 || all.Brokers[0].NodeID != 1 {
		t.Fatalf("clients are told of a silent broker: %+v", all.Brokers)
	}
}

// cutOff is a node that cannot reach some brokers. Gossip has declared those with odd ids dead.
type cutOff struct {
	*metaNode
	unheard []int32
}

func (n cutOff) Broker(id int32) health.Broker {
	silent := slices.Contains(n.unheard, id)
	return health.Broker{Alive: id%2 == 0 || !silent, Silent: silent}
}

func (n cutOff) Leader(meta.TopicID, int32) (locate.Leader, bool) {
	return locate.Leader{Node: 2, Epoch: 1}, true
}

// Clients replace their broker list with each response, so an isolated broker must not hide the healthy ones.
func TestMetadataOfAMinority(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		brokers, unheard []int32
		named            string
	}{
		{[]int32{1, 2}, []int32{2}, "[1]"},
		{[]int32{1, 2, 3}, []int32{2}, "[1 3]"},
		{[]int32{1, 2, 3}, []int32{2, 3}, "[1 2 3]"},
		{[]int32{1, 2, 3, 4}, []int32{2, 3}, "[1 4]"},
		{[]int32{1, 2, 3, 4}, []int32{2, 3, 4}, "[1 2 3 4]"},
		{[]int32{1, 2, 3, 4, 5}, []int32{2, 3}, "[1 4 5]"},
		{[]int32{1, 2, 3, 4, 5}, []int32{2, 3, 4}, "[1 2 3 4 5]"},
	} {
		n := cutOff{newMetaNode(c.brokers...), c.unheard}
		topic := &meta.Topic{Name: "t", Partitions: make([]meta.Partition, 1)}
		for _, id := range c.brokers {
			topic.Partitions[0].Replicas = append(topic.Partitions[0].Replicas, meta.Replica{Node: id})
		}
		n.img = n.img.WithTopics(topic)
		_, addr := startServer(t, n, nil)
		resp := dialRaw(t, addr).ask(kmsg.NewPtrMetadataRequest(), 12).(*kmsg.MetadataResponse)
		var named []int32
		for _, b := range resp.Brokers {
			named = append(named, b.NodeID)
		}
		if fmt.Sprint(named) != c.named {
			t.Errorf("%v without %v: named are %v, not %s", c.brokers, c.unheard, named, c.named)
		}
		if p := resp.Topics[0].Partitions[0]; p.Leader != -1 || fmt.Sprint(p.OfflineReplicas) != fmt.Sprint(c.unheard) {
			t.Errorf("%v without %v: replicas that are not heard are told as they are, not %+v", c.brokers, c.unheard, p)
		}
	}
}

func TestDescribeTopicPartitions(t *testing.T) {
	node, _, addr := startSolo(t, map[string]string{"max.request.partition.size.limit": "5"})
	for _, name := range []string{"a", "b", "c"} {
		node.topic(name, 4, nil)
	}
	c := dialRaw(t, addr)
	var got []string
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = 3
	for pages := 1; ; pages++ {
		resp := c.ask(req, 0).(*kmsg.DescribeTopicPartitionsResponse)
		for _, rt := range resp.Topics {
			for _, p := range rt.Partitions {
				if p.ErrorCode != 0 || p.LeaderID != 1 {
					t.Fatalf("%+v", p)
				}
				got = append(got, fmt.Sprint(*rt.Topic, p.Partition))
			}
		}
		if resp.NextCursor == nil {
			if pages != 4 {
				t.Errorf("%d pages", pages)
			}
			break
		}
		cur := kmsg.NewDescribeTopicPartitionsRequestCursor()
		cur.Topic, cur.Partition = resp.NextCursor.Topic, resp.NextCursor.Partition
		req.Cursor = &cur
	}
	if want := "[a0 a1 a2 a3 b0 b1 b2 b3 c0 c1 c2 c3]"; fmt.Sprint(got) != want {
		t.Errorf("%v", got)
	}
	req = kmsg.NewPtrDescribeTopicPartitionsRequest()
	rt := kmsg.NewDescribeTopicPartitionsRequestTopic()
	rt.Topic = "nope"
	req.Topics = append(req.Topics, rt)
	if resp := c.ask(req, 0).(*kmsg.DescribeTopicPartitionsResponse); resp.Topics[0].ErrorCode != protocol.UnknownTopicOrPartition {
		t.Errorf("%+v", resp)
	}
	// The cursor must name a requested topic and a non-negative partition.
	cur := kmsg.NewDescribeTopicPartitionsRequestCursor()
	req.Cursor = &cur
	for _, x := range []struct {
		topic     string
		partition int32
		code      int16
	}{{"b", 0, protocol.InvalidRequest}, {"nope", -1, protocol.InvalidRequest}, {"nope", 0, protocol.UnknownTopicOrPartition}} {
		cur.Topic, cur.Partition = x.topic, x.partition
		if resp := c.ask(req, 0).(*kmsg.DescribeTopicPartitionsResponse); resp.Topics[0].ErrorCode != x.code || len(resp.Topics) != 1 {
			t.Errorf("cursor %s-%d: %+v", x.topic, x.partition, resp)
		}
	}
}
