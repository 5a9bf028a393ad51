package kafka

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

// sleepyTopic is a topic on three brokers whose partitions sleep after 100 ms. Broker 1 leads all of them.
type sleepyTopic struct {
	t     *testing.T
	ctx   context.Context
	nodes []*cluster.Node
	cl    *kgo.Client
	id    meta.TopicID
	all   []int32
}

func newSleepyTopic(t *testing.T, partitions int32) *sleepyTopic {
	x := &sleepyTopic{t: t, ctx: t.Context()}
	x.nodes, x.cl = realBrokers(t, []string{"a", "b", "c"}, map[string]string{"balsa.replica.sleep.ms": "100"})
	testkit.Until(t, "partitions may sleep", func() bool {
		img := x.nodes[0].Image()
		return len(img.Brokers) == 3 && img.Feature(meta.FeatureBalsa) >= meta.LightLevel
	})
	spec := admin.TopicSpec{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{}}
	for p := range partitions {
		x.all, spec.Assignment[p] = append(x.all, p), []int32{1, 2, 3}
	}
	made, errs := x.nodes[0].Admin.CreateTopics(x.ctx, []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])
	x.id = made[0].ID
	return x
}

func (x *sleepyTopic) ask(req kmsg.Request) kmsg.Response {
	x.t.Helper()
	resp, err := x.cl.Broker(1).Request(x.ctx, req)
	testkit.Must(x.t, err)
	return resp
}

// awaitAsleep waits until all replicas sleep, and returns how often they have woken.
func (x *sleepyTopic) awaitAsleep() (wakes uint64) {
	x.t.Helper()
	testkit.Until(x.t, "all partitions sleep", func() bool {
		return !slices.ContainsFunc(x.nodes, func(n *cluster.Node) bool { return n.Status().Awake > 0 })
	})
	for _, n := range x.nodes {
		wakes += n.Wakes()
	}
	return wakes
}

// produce writes a record to each of the first n partitions in one request, which must succeed without a retry.
func (x *sleepyTopic) produce(n int, offset int64) {
	x.t.Helper()
	batches := make([][]byte, n)
	for i := range batches {
		batches[i] = batchOf(0, "v")
	}
	req := produceRequest("t", x.id, -1, batches...)
	req.TimeoutMillis = int32(testkit.Timeout.Milliseconds())
	for _, p := range x.ask(req).(*kmsg.ProduceResponse).Topics[0].Partitions {
		if p.ErrorCode != 0 || p.BaseOffset != offset {
			x.t.Fatalf("partition %d: error %d, offset %d, want %d", p.Partition, p.ErrorCode, p.BaseOffset, offset)
		}
	}
}

// ends returns the latest offsets of all partitions.
func (x *sleepyTopic) ends() []kmsg.ListOffsetsResponseTopicPartition {
	x.t.Helper()
	return x.ask(listOffsets("t", latestTimestamp, x.all...)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions
}

// Requests that only read wake nothing, and confirm the leaders of many partitions with few requests.
func TestReadingWakesNoPartition(t *testing.T) {
	t.Parallel()
	const partitions, written = 200, 10
	x := newSleepyTopic(t, partitions)
	x.produce(written, 0)
	before := x.awaitAsleep()
	end := func(p int32) int64 { return int64(min(max(written-p, 0), 1)) }

	checks := x.nodes[0].TermChecks()
	for _, p := range x.ends() {
		if p.ErrorCode != 0 || p.Offset != end(p.Partition) {
			t.Errorf("the latest offset: %+v", p)
		}
	}
	if n := x.nodes[0].TermChecks() - checks; n == 0 || n > partitions/10 {
		t.Errorf("the latest offsets took %d requests to other brokers", n)
	}
	for _, ts := range []int64{earliestTimestamp, maxTimestamp, 0} {
		for _, p := range x.ask(listOffsets("t", ts, x.all...)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 || (p.Partition < written && p.Offset != 0) {
				t.Errorf("the offset for %d: %+v", ts, p)
			}
		}
	}
	for offset, code := range map[int64]int16{0: 0, 5: protocol.OffsetOutOfRange} {
		for _, p := range x.ask(fetchOf("t", x.id, offset, x.all...)).(*kmsg.FetchResponse).Topics[0].Partitions {
			records := offset < end(p.Partition)
			if p.ErrorCode != code || p.HighWatermark != end(p.Partition) || (len(p.RecordBatches) > 0) != records {
				t.Errorf("a fetch at %d: %+v", offset, p)
			}
		}
	}
	waiting := fetchOf("t", x.id, 1, x.all[:written]...)
	waiting.MinBytes, waiting.MaxWaitMillis, waiting.SessionEpoch = 1, 200, initialEpoch
	waiting.SessionID, waiting.SessionEpoch, waiting.Topics = x.ask(waiting).(*kmsg.FetchResponse).SessionID, 1, nil
	if resp := x.ask(waiting).(*kmsg.FetchResponse); resp.ErrorCode != 0 || len(resp.Topics) > 0 {
		t.Errorf("an incremental fetch: %+v", resp)
	}
	adm := adminOf(x.cl)
	topics, err := adm.ListTopics(x.ctx)
	testkit.Must(t, err)
	for _, p := range topics["t"].Partitions {
		if p.Err != nil || p.Leader != 1 || len(p.ISR) != 3 {
			t.Errorf("the metadata: %+v", p)
		}
	}
	producers, err := adm.DescribeProducers(x.ctx, topics.TopicsSet())
	testkit.Must(t, err)
	for _, p := range producers.SortedPartitions() {
		testkit.Must(t, p.Err)
	}
	dirs, err := adm.DescribeAllLogDirs(x.ctx, nil)
	testkit.Must(t, err)
	for broker, list := range dirs {
		for _, dir := range list {
			if got := dir.Topics["t"]; len(got) != partitions || got[0].Size == 0 {
				t.Errorf("broker %d has %d replicas, the first with %d bytes", broker, len(got), got[0].Size)
			}
		}
	}
	x.ask(kmsg.NewPtrDescribeTopicPartitionsRequest())
	if n := x.awaitAsleep() - before; n != 0 {
		t.Errorf("reading woke %d replicas", n)
	}
}

// A produce wakes its partitions without an error. A consumer that knows them from before continues with its epoch.
func TestProduceWakesPartitions(t *testing.T) {
	t.Parallel()
	const partitions = 20
	x := newSleepyTopic(t, partitions)
	for offset := range int64(3) {
		x.awaitAsleep()
		ends := x.ends()
		x.produce(partitions, offset)

		fetch, validate := fetchOf("t", x.id, offset, x.all...), kmsg.NewPtrOffsetForLeaderEpochRequest()
		validate.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t"}}
		for i, p := range ends {
			f := &fetch.Topics[0].Partitions[i]
			f.CurrentLeaderEpoch, f.LastFetchedEpoch = p.LeaderEpoch, p.LeaderEpoch
			validate.Topics[0].Partitions = append(validate.Topics[0].Partitions,
				kmsg.OffsetForLeaderEpochRequestTopicPartition{
					Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, LeaderEpoch: p.LeaderEpoch,
				})
		}
		for _, p := range x.ask(fetch).(*kmsg.FetchResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
				t.Errorf("a fetch at %d: %+v", offset, p)
			}
		}
		for _, p := range x.ask(validate).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 || p.LeaderEpoch < 0 || p.EndOffset < offset {
				t.Errorf("the end of the epoch before offset %d: %+v", offset, p)
			}
		}
	}
}

// Rule L2: without a majority, the leader of a sleeping partition does not report its latest offset.
func TestRuleL2SleepingLeaderConfirmsTheLatestOffset(t *testing.T) {
	t.Parallel()
	x := newSleepyTopic(t, 1)
	x.produce(1, 0)
	x.awaitAsleep()
	req := listOffsets("t", latestTimestamp, 0)
	req.TimeoutMillis = 200

	// The first request has found the leader before the others die. The leader soon resigns, and rejects later ones.
	var ends sleepingEnds
	var first kmsg.ListOffsetsResponseTopicPartition
	testkit.Until(t, "broker 1 stands in", func() bool {
		return ends.add(&Server{node: x.nodes[0].WithAdmin()}, x.nodes[0].Image().Topic("t"), &req.Topics[0].Partitions[0], &first)
	})
	x.nodes[1].Kill()
	x.nodes[2].Kill()
	if ends.answer(x.ctx, false, req.MaxVersion()); first.ErrorCode == 0 {
		t.Errorf("the latest offset of the first request is %d", first.Offset)
	}
	if p := x.ask(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode == 0 {
		t.Errorf("the latest offset is %d", p.Offset)
	}
}

// A transaction may begin in a sleeping partition, and stay open while the partition sleeps. Its marker wakes it.
func TestTransactionsInASleepingPartition(t *testing.T) {
	t.Parallel()
	for name, opts := range txnGenerations {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, addr := groupServer(t, map[string]string{"balsa.replica.sleep.ms": "100"})
			ctx, node := t.Context(), s.node.(cluster.NodeWithAdmin)
			_, err := adminOf(groupClient(t, addr)).CreateTopic(ctx, 1, 1, nil, "t")
			testkit.Must(t, err)
			asleep := func() bool { return node.Sleeping() == 1 }
			cl := groupClient(t, addr, append(slices.Clone(opts), kgo.TransactionalID("orders"))...)
			for _, value := range []string{"first", "aborted", "last"} {
				testkit.Until(t, "the partition sleeps", asleep)
				testkit.Must(t, cl.BeginTransaction())
				for range 2 {
					testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
					testkit.Until(t, "the partition sleeps in a transaction", asleep)
				}
				testkit.Must(t, cl.EndTransaction(ctx, value != "aborted"))
			}
			want := []string{"t:first", "t:first", "t:last", "t:last"}
			if got := committed(t, addr, len(want), "t"); !slices.Equal(got, want) {
				t.Errorf("%v, want %v", got, want)
			}
		})
	}
}

// Rule E1: the first response that names a new stand-in has a higher epoch, which the stand-in accepts.
func TestRuleE1MetadataNamesAStandInWithANewEpoch(t *testing.T) {
	t.Parallel()
	x := newSleepyTopic(t, 4)
	x.produce(2, 0)
	wakes := x.awaitAsleep()
	describe := func() []kmsg.MetadataResponseTopicPartition {
		resp, err := x.cl.Broker(2).Request(x.ctx, kmsg.NewPtrMetadataRequest())
		testkit.Must(t, err)
		return resp.(*kmsg.MetadataResponse).Topics[0].Partitions
	}
	before, fetch := describe(), fetchOf("t", x.id, 0, x.all...)
	x.nodes[0].HandOver(x.ctx)
	testkit.Until(t, "broker 2 leads all partitions", func() bool {
		moved := 0
		for i, p := range describe() {
			if p.Leader != 2 {
				continue
			}
			if before[i].Leader != 2 && p.LeaderEpoch <= before[i].LeaderEpoch {
				t.Fatalf("%+v follows %+v", p, before[i])
			}
			fetch.Topics[0].Partitions[i].CurrentLeaderEpoch = p.LeaderEpoch
			moved++
		}
		return moved == len(before)
	})
	resp, err := x.cl.Broker(2).Request(x.ctx, fetch)
	testkit.Must(t, err)
	for _, p := range resp.(*kmsg.FetchResponse).Topics[0].Partitions {
		if p.ErrorCode != 0 {
			t.Errorf("a fetch with the new epoch: %+v", p)
		}
	}
	if n := x.awaitAsleep() - wakes; n != 0 {
		t.Errorf("the new epochs woke %d replicas", n)
	}
}
