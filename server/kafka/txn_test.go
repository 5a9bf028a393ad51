package kafka

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

func txnBatchOf(producer int64, epoch int16, seq int32, values ...string) []byte {
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer, ProducerEpoch: epoch, BaseSequence: seq}
	for _, v := range values {
		b.Add(time.Now().UnixMilli(), []byte("k"), []byte(v))
	}
	return b.Build()
}

// scriptedTxns is a fake transaction coordinator.
type scriptedTxns struct {
	mu    sync.Mutex
	code  int16
	mute  bool   // answers for no partition
	later *int16 // the code from the next answer on
	asked []string
	// If set, a call signals entered and then waits for slow.
	slow, entered chan struct{}
}

func (x *scriptedTxns) AddPartitions(ctx context.Context, id string, producer int64, epoch int16, verifyOnly bool, parts map[string][]int32) map[string]map[int32]int16 {
	x.mu.Lock()
	slow, entered := x.slow, x.entered
	x.mu.Unlock()
	if entered != nil {
		entered <- struct{}{}
	}
	if slow != nil {
		select {
		case <-slow:
		case <-ctx.Done():
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	out := map[string]map[int32]int16{}
	for _, t := range slices.Sorted(maps.Keys(parts)) {
		x.asked = append(x.asked, fmt.Sprintf("%s %d/%d verify %v %s%v", id, producer, epoch, verifyOnly, t, parts[t]))
		out[t] = map[int32]int16{}
		for _, p := range parts[t] {
			if !x.mute {
				out[t][p] = x.code
			}
		}
	}
	if x.later != nil {
		x.code, x.later = *x.later, nil
	}
	return out
}

func (x *scriptedTxns) set(code int16, mute bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.code, x.mute = code, mute
}

func (x *scriptedTxns) take() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	a := x.asked
	x.asked = nil
	return a
}

func startTxns(t testing.TB, settings map[string]string) (*soloNode, *scriptedTxns, string) {
	x := &scriptedTxns{}
	n, _, addr := startSolo(t, settings, func(o *testOptions) { o.Transactions = x })
	return n, x, addr
}

func txnRequest(id, topic string, topicID [16]byte, batches ...[]byte) *kmsg.ProduceRequest {
	req := produceRequest(topic, topicID, -1, batches...)
	req.TransactionID = &id
	return req
}

func (c *rawConn) marker(version int16, producer int64, epoch int16, commit bool, coordinator int32, topic string, parts ...int32) []int16 {
	c.t.Helper()
	m := kmsg.WriteTxnMarkersRequestMarker{
		ProducerID: producer, ProducerEpoch: epoch, Committed: commit, CoordinatorEpoch: coordinator,
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: parts}},
	}
	if version >= 2 {
		m.TransactionVersion = 2
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = append(req.Markers, m)
	resp := c.ask(req, version).(*kmsg.WriteTxnMarkersResponse)
	if len(resp.Markers) != 1 || resp.Markers[0].ProducerID != producer || resp.Markers[0].Topics[0].Topic != topic {
		c.t.Fatalf("%+v", resp)
	}
	var codes []int16
	for i, p := range resp.Markers[0].Topics[0].Partitions {
		if p.Partition != parts[i] {
			c.t.Fatalf("%+v", resp)
		}
		codes = append(codes, p.ErrorCode)
	}
	return codes
}

// TestProduceTransactional: the coordinator is asked once per transaction and partition, to verify before Produce 12 and to
// add from there on.
func TestProduceTransactional(t *testing.T) {
	node, x, addr := startTxns(t, nil)
	topic := node.topic("t", 3, nil)
	c := dialRaw(t, addr)
	for v := int16(3); v <= 13; v++ {
		producer := 100 + int64(v)
		send := func(seq int32, parts int) {
			t.Helper()
			var batches [][]byte
			for range parts {
				batches = append(batches, txnBatchOf(producer, 4, seq, "a"))
			}
			resp := c.ask(txnRequest("id", "t", topic.ID, batches...), v).(*kmsg.ProduceResponse)
			for _, p := range resp.Topics[0].Partitions {
				if p.ErrorCode != 0 {
					t.Fatalf("v%d: %+v", v, p)
				}
			}
		}
		send(0, 1)
		send(1, 1)
		want := fmt.Sprintf("[id %d/4 verify %v t[0]]", producer, v < 12)
		if got := fmt.Sprint(x.take()); got != want {
			t.Errorf("v%d: asked %s, expected %s", v, got, want)
		}
		if codes := c.marker(1, producer, 4, true, 0, "t", 0); codes[0] != 0 {
			t.Fatalf("v%d: %v", v, codes)
		}
		send(2, 1)
		x.take()
		resp := c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(producer, 4, 3, "a"), txnBatchOf(producer, 4, 0, "a"), txnBatchOf(producer, 4, 0, "a")), v).(*kmsg.ProduceResponse)
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				t.Fatalf("v%d: %+v", v, p)
			}
		}
		want = fmt.Sprintf("[id %d/4 verify %v t[1 2]]", producer, v < 12)
		if got := fmt.Sprint(x.take()); got != want {
			t.Errorf("v%d: asked %s, expected %s", v, got, want)
		}
	}
}

// The coordinator's errors are translated as Kafka does for each Produce version.
func TestProduceTransactionalErrors(t *testing.T) {
	t.Parallel()
	node, x, addr := startTxns(t, nil)
	topic := node.topic("t", 2, nil)
	c := dialRaw(t, addr)
	producer := int64(0)
	for _, e := range []struct {
		answer, v10, v11, v12 int16
	}{
		{protocol.NotCoordinator, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas},
		{protocol.CoordinatorLoadInProgress, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas},
		{protocol.CoordinatorNotAvailable, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas},
		{protocol.NetworkException, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas},
		{protocol.ConcurrentTransactions, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.ConcurrentTransactions},
		{protocol.OperationNotAttempted, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas},
		{protocol.ProducerFenced, protocol.InvalidProducerEpoch, protocol.InvalidProducerEpoch, protocol.InvalidProducerEpoch},
		{protocol.InvalidProducerEpoch, protocol.InvalidProducerEpoch, protocol.InvalidProducerEpoch, protocol.InvalidProducerEpoch},
		{protocol.TransactionAbortable, protocol.InvalidTxnState, protocol.TransactionAbortable, protocol.TransactionAbortable},
		{protocol.InvalidTxnState, protocol.InvalidTxnState, protocol.InvalidTxnState, protocol.InvalidTxnState},
		{protocol.InvalidProducerIDMapping, protocol.InvalidProducerIDMapping, protocol.InvalidProducerIDMapping, protocol.InvalidProducerIDMapping},
		{-2, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas, protocol.NotEnoughReplicas}, // no answer
	} {
		for v, want := range map[int16]int16{3: e.v10, 10: e.v10, 11: e.v11, 12: e.v12, 13: e.v12} {
			producer++
			x.set(e.answer, e.answer == -2)
			resp := c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(producer, 0, 0, "a")), v).(*kmsg.ProduceResponse)
			if got := resp.Topics[0].Partitions[0].ErrorCode; got != want {
				t.Errorf("v%d: %s became %s, expected %s", v, protocol.ErrorName(e.answer), protocol.ErrorName(got), protocol.ErrorName(want))
			}
			x.set(0, false)
			resp = c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(producer, 0, 0, "a")), v).(*kmsg.ProduceResponse)
			if got := resp.Topics[0].Partitions[0].ErrorCode; got != 0 {
				t.Errorf("v%d: again: %s", v, protocol.ErrorName(got))
			}
		}
	}
	resp := c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(1000, 0, 0, "a"), txnBatchOf(1001, 0, 0, "a")), 9).(*kmsg.ProduceResponse)
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != protocol.InvalidProducerIDMapping {
			t.Errorf("two producers: %+v", p)
		}
	}
	// Verification can be disabled, but adding a partition still calls the coordinator.
	node, x, addr = startTxns(t, map[string]string{"transaction.partition.verification.enable": "false"})
	topic = node.topic("t", 1, nil)
	c = dialRaw(t, addr)
	x.set(protocol.InvalidTxnState, false)
	for v, want := range map[int16]int16{11: 0, 12: protocol.InvalidTxnState} {
		resp := c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(int64(v), 0, 0, "a")), v).(*kmsg.ProduceResponse)
		if got := resp.Topics[0].Partitions[0].ErrorCode; got != want {
			t.Errorf("v%d without verification: %s", v, protocol.ErrorName(got))
		}
	}
}

// A connection's batches keep their order while the first one is verified. A marker in the meantime makes that batch
// late.
func TestProduceTransactionalOrder(t *testing.T) {
	node, x, addr := startTxns(t, nil)
	topic := node.topic("t", 1, nil)
	c := dialRaw(t, addr)
	release := make(chan struct{})
	x.slow = release
	var want []string
	for i := range 5 {
		v := fmt.Sprint("v", i)
		c.send(txnRequest("id", "t", topic.ID, txnBatchOf(7, 0, int32(i), v)), 12)
		want = append(want, v)
	}
	close(release)
	for i := range 5 {
		resp := c.read(kmsg.NewPtrProduceRequest(), 12).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(i) {
			t.Fatalf("%d: %+v", i, p)
		}
	}
	if got := len(x.take()); got != 1 {
		t.Errorf("the coordinator was asked %d times", got)
	}
	other := dialRaw(t, addr)
	if codes := other.marker(1, 7, 0, true, 0, "t", 0); codes[0] != 0 {
		t.Fatal(codes)
	}
	if got := consumeAll(t, addr, "t", true, 5); !slices.Equal(got, want) {
		t.Errorf("%v", got)
	}
	// A marker during verification invalidates the result, so the batch is verified again. Up to Produce 11 it is not,
	// because the next transaction may have the same epoch.
	for _, x2 := range []struct {
		version, code, want int16
		asked               int
	}{
		{11, 0, protocol.InvalidTxnState, 1},
		{12, protocol.TransactionAbortable, protocol.TransactionAbortable, 2},
		{12, 0, 0, 2},
	} {
		again, entered := make(chan struct{}), make(chan struct{}, 2)
		x.mu.Lock()
		x.slow, x.entered, x.asked, x.code = again, entered, nil, 0
		x.mu.Unlock()
		c.send(txnRequest("id", "t", topic.ID, txnBatchOf(7, 0, 5, "behind")), x2.version)
		<-entered
		if codes := other.marker(1, 7, 0, true, 0, "t", 0); codes[0] != 0 {
			t.Fatal(codes)
		}
		x.set(0, false)
		x.mu.Lock()
		x.later = &x2.code
		x.mu.Unlock()
		close(again)
		resp := c.read(kmsg.NewPtrProduceRequest(), x2.version).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != x2.want {
			t.Errorf("a batch behind the marker: %+v", p)
		}
		if got := len(x.take()); got != x2.asked {
			t.Errorf("the coordinator was asked %d times", got)
		}
		part, _ := node.Partition(topic.ID, 0)
		if hangs := part.LastStableOffset() != part.HighWatermark(); hangs != (x2.want == 0) {
			t.Errorf("a transaction is open: %v", hangs)
		}
	}
}

// From Produce 12 on, adding a partition is retried for a while if the previous transaction is still ending.
func TestProduceConcurrentTransactions(t *testing.T) {
	node, x, addr := startTxns(t, map[string]string{"add.partitions.to.txn.retry.backoff.max.ms": "60000", "add.partitions.to.txn.retry.backoff.ms": "1"})
	topic := node.topic("t", 2, nil)
	c := dialRaw(t, addr)
	x.set(protocol.ConcurrentTransactions, false)
	none := int16(0)
	x.later = &none
	resp := c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(7, 0, 0, "a"), txnBatchOf(7, 0, 0, "a")), 12).(*kmsg.ProduceResponse)
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			t.Errorf("%+v", p)
		}
	}
	if got := fmt.Sprint(x.take()); got != "[id 7/0 verify false t[0 1] id 7/0 verify false t[0 1]]" {
		t.Error(got)
	}
	x.set(protocol.ConcurrentTransactions, false)
	resp = c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(8, 0, 0, "a")), 12).(*kmsg.ProduceResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != protocol.ConcurrentTransactions {
		t.Errorf("%+v", p)
	}
	if got := len(x.take()); got != maxVerifications {
		t.Errorf("asked %d times", got)
	}
}

// consumeAll reads n values of a topic's partition 0, and checks that there is no more.
func consumeAll(t *testing.T, addr, topic string, committed bool, n int) []string {
	t.Helper()
	level := kgo.ReadUncommitted()
	if committed {
		level = kgo.ReadCommitted()
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.FetchMaxPartitionBytes(700),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var out []string
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(out) < n {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %v: %v", out, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { out = append(out, string(r.Value)) })
	}
	ctx, cancel = context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { out = append(out, string(r.Value)) })
	return out
}

// A real consumer with isolation read_committed sees what was committed, in order, over many interleaved transactions, in
// many small fetches.
func TestReadCommittedConsumer(t *testing.T) {
	t.Parallel()
	node, _, addr := startTxns(t, nil)
	topic := node.topic("t", 1, nil)
	c := dialRaw(t, addr)
	produce := func(b []byte) {
		t.Helper()
		resp := c.ask(txnRequest("id", "t", topic.ID, b), 11).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("%+v", p)
		}
	}
	type txn struct {
		values []string
		seq    int32
	}
	open := map[int64]*txn{}
	committed, all := map[string]bool{}, []string{}
	for i := range 200 {
		id := int64(i*7%5) + 1
		switch {
		case i%11 == 0:
			v := fmt.Sprint("plain ", i)
			produce(batchOf(0, v))
			committed[v], all = true, append(all, v)
		case i%4 == 3 && open[id] != nil && len(open[id].values) > 0:
			commit := i%8 == 3
			if codes := c.marker(1, id, 0, commit, 0, "t", 0); codes[0] != 0 {
				t.Fatal(codes)
			}
			for _, v := range open[id].values {
				committed[v] = commit
			}
			open[id].values = nil
		default:
			if open[id] == nil {
				open[id] = &txn{}
			}
			v := fmt.Sprintf("%d by %d", i, id)
			produce(txnBatchOf(id, 0, open[id].seq, v))
			open[id].seq++
			open[id].values = append(open[id].values, v)
			all = append(all, v)
		}
	}
	part, _ := node.Partition(topic.ID, 0)
	if part.LastStableOffset() >= part.HighWatermark() {
		t.Fatal("no transaction is open")
	}
	for id, x := range open {
		if len(x.values) == 0 {
			continue
		}
		if codes := c.marker(2, id, 1, id%2 == 0, 0, "t", 0); codes[0] != 0 {
			t.Fatal(codes)
		}
		for _, v := range x.values {
			committed[v] = id%2 == 0
		}
	}
	w := slices.DeleteFunc(slices.Clone(all), func(v string) bool { return !committed[v] })
	if len(w) < 20 || len(all)-len(w) < 20 {
		t.Fatalf("%d of %d values are committed", len(w), len(all))
	}
	if got := consumeAll(t, addr, "t", true, len(w)); !slices.Equal(got, w) {
		t.Errorf("read_committed: %v\nexpected: %v", got, w)
	}
	if got := consumeAll(t, addr, "t", false, len(all)); !slices.Equal(got, all) {
		t.Errorf("read_uncommitted: %v\nexpected: %v", got, all)
	}
}

// Fetch and ListOffsets in every version: the last stable offset, the aborted transactions, and a long poll that the end of a
// transaction ends.
func TestTransactionsInEveryVersion(t *testing.T) {
	node, _, addr := startTxns(t, nil)
	topic := node.topic("t", 1, nil)
	c, poll := dialRaw(t, addr), dialRaw(t, addr)
	produce := func(b []byte) {
		t.Helper()
		resp := c.ask(txnRequest("id", "t", topic.ID, b), 12).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("%+v", p)
		}
	}
	part, _ := node.Partition(topic.ID, 0)
	for v := int16(4); v <= 18; v++ {
		begin := part.HighWatermark()
		produce(txnBatchOf(1, v, 0, "a", "b"))
		latest := record.Builder{}
		latest.Add(time.Now().Add(time.Duration(v)*time.Minute).UnixMilli(), nil, []byte("plain"))
		produce(latest.Build())
		fetch := func(at int64, committed bool, wait int32) *kmsg.FetchRequest {
			req := kmsg.NewPtrFetchRequest()
			req.MaxBytes, req.MinBytes, req.MaxWaitMillis, req.SessionEpoch = 1<<20, 1, wait, -1
			if committed {
				req.IsolationLevel = 1
			}
			rt := kmsg.NewFetchRequestTopic()
			rt.Topic, rt.TopicID = "t", topic.ID
			rp := kmsg.NewFetchRequestTopicPartition()
			rp.FetchOffset, rp.PartitionMaxBytes, rp.CurrentLeaderEpoch, rp.LastFetchedEpoch = at, 1<<20, -1, -1
			rt.Partitions = append(rt.Partitions, rp)
			req.Topics = append(req.Topics, rt)
			return req
		}
		one := func(resp kmsg.Response) kmsg.FetchResponseTopicPartition {
			t.Helper()
			p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
			if p.ErrorCode != 0 {
				t.Fatalf("v%d: %+v", v, p)
			}
			return p
		}
		p := one(c.ask(fetch(begin, true, 0), v))
		if p.HighWatermark != begin+3 || p.LastStableOffset != begin || len(p.RecordBatches) != 0 || p.AbortedTransactions == nil || len(p.AbortedTransactions) != 0 {
			t.Fatalf("v%d, open, read_committed: %+v", v, p)
		}
		p = one(c.ask(fetch(begin, false, 0), v))
		if p.HighWatermark != begin+3 || p.LastStableOffset != begin || len(p.RecordBatches) == 0 || p.AbortedTransactions != nil {
			t.Fatalf("v%d, open, read_uncommitted: %+v", v, p)
		}
		list := func(version int16, committed bool, at int64) kmsg.ListOffsetsResponseTopicPartition {
			t.Helper()
			req := kmsg.NewPtrListOffsetsRequest()
			if committed {
				req.IsolationLevel = 1
			}
			rt := kmsg.NewListOffsetsRequestTopic()
			rt.Topic = "t"
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Timestamp, rp.CurrentLeaderEpoch = at, -1
			rt.Partitions = append(rt.Partitions, rp)
			req.Topics = append(req.Topics, rt)
			p := c.ask(req, version).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
			if p.ErrorCode != 0 {
				t.Fatalf("%+v", p)
			}
			return p
		}
		for lv := int16(2); lv <= 11; lv++ {
			if p := list(lv, true, latestTimestamp); p.Offset != begin {
				t.Fatalf("ListOffsets v%d: %+v", lv, p)
			}
			if p := list(lv, false, latestTimestamp); p.Offset != begin+3 {
				t.Fatalf("ListOffsets v%d: %+v", lv, p)
			}
		}
		if p := list(7, false, maxTimestamp); p.Offset != begin+2 {
			t.Fatalf("the latest record: %+v", p)
		}
		if p := list(7, true, maxTimestamp); p.Offset != -1 || p.Timestamp != -1 {
			t.Fatalf("the latest record is in an open transaction: %+v", p)
		}
		poll.send(fetch(begin, true, 20_000), v)
		if codes := c.marker(2, 1, v+1, false, 0, "t", 0); codes[0] != 0 {
			t.Fatal(codes)
		}
		p = one(poll.read(fetch(begin, true, 0), v))
		if p.LastStableOffset != begin+4 || len(p.RecordBatches) == 0 || len(p.AbortedTransactions) != 1 ||
			p.AbortedTransactions[0].ProducerID != 1 || p.AbortedTransactions[0].FirstOffset != begin {
			t.Fatalf("v%d, aborted: %+v", v, p)
		}
	}
}

func TestWriteTxnMarkersAndDescribeProducers(t *testing.T) {
	node, _, addr := startTxns(t, nil)
	topic := node.topic("t", 2, nil)
	c := dialRaw(t, addr)
	for i, b := range [][]byte{txnBatchOf(1, 3, 0, "a", "b"), txnBatchOf(1, 3, 2, "c"), batchOf(0, "plain")} {
		resp := c.ask(txnRequest("id", "t", topic.ID, b), 11).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("%d: %+v", i, p)
		}
	}
	describe := func() string {
		t.Helper()
		req := kmsg.NewPtrDescribeProducersRequest()
		req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0, 1, 2, 0}}, {Topic: "nope", Partitions: []int32{0}}}
		resp := c.ask(req, 0).(*kmsg.DescribeProducersResponse)
		var out []string
		for _, rt := range resp.Topics {
			for _, p := range rt.Partitions {
				s := fmt.Sprintf("%s-%d %s", rt.Topic, p.Partition, protocol.ErrorName(p.ErrorCode))
				for _, a := range p.ActiveProducers {
					s += fmt.Sprintf(" (%d/%d seq %d coordinator %d from %d recent %v)", a.ProducerID, a.ProducerEpoch, a.LastSequence,
						a.CoordinatorEpoch, a.CurrentTxnStartOffset, time.Since(time.UnixMilli(a.LastTimestamp)).Abs() < time.Hour)
				}
				out = append(out, s)
			}
		}
		return strings.Join(out, "; ")
	}
	rest := "; t-1 NONE; t-2 UNKNOWN_TOPIC_OR_PARTITION; t-0 INVALID_REQUEST; nope-0 UNKNOWN_TOPIC_OR_PARTITION"
	if got, want := describe(), "t-0 NONE (1/3 seq 2 coordinator -1 from 0 recent true)"+rest; got != want {
		t.Errorf("%s, expected %s", got, want)
	}
	is := func(what string, got []int16, want ...int16) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, expected %v", what, got, want)
		}
	}
	is("unknown partitions", c.marker(1, 1, 3, true, 0, "t", 7, -1), protocol.UnknownTopicOrPartition, protocol.UnknownTopicOrPartition)
	is("unknown topic", c.marker(1, 1, 3, true, 0, "nope", 0), protocol.UnknownTopicOrPartition)
	is("no producer", c.marker(1, -1, 3, true, 0, "t", 0), protocol.InvalidRequest)
	is("an older epoch", c.marker(1, 1, 2, true, 0, "t", 0), protocol.InvalidProducerEpoch)
	is("version 2 in the same epoch", c.marker(2, 1, 3, true, 0, "t", 0), protocol.InvalidProducerEpoch)
	is("commit", c.marker(1, 1, 3, true, 0, "t", 0, 1), 0, 0)
	is("again", c.marker(1, 1, 3, true, 0, "t", 0, 1), 0, 0)
	is("an older coordinator", c.marker(1, 1, 3, true, -1, "t", 0), protocol.TransactionCoordinatorFenced)
	if got, want := describe(), "t-0 NONE (1/3 seq 2 coordinator 0 from -1 recent true)"+rest; got != want {
		t.Errorf("%s, expected %s", got, want)
	}
	part, _ := node.Partition(topic.ID, 0)
	if hw := part.HighWatermark(); hw != 5 {
		t.Errorf("a marker was written twice: high watermark %d", hw)
	}
	node.away.Store(true)
	is("led elsewhere", c.marker(1, 1, 3, true, 0, "t", 0), protocol.NotLeaderOrFollower)
	if got := describe(); !strings.HasPrefix(got, "t-0 NOT_LEADER_OR_FOLLOWER; t-1 NOT_LEADER_OR_FOLLOWER; ") {
		t.Error(got)
	}
}

// Any client can send markers, as an administrator does for a hanging transaction. Their epochs must not fence the real
// coordinator or the producer, which would block read_committed consumers forever.
func TestMarkersOfClientsRaiseNoEpoch(t *testing.T) {
	node, s, addr := startSolo(t, nil, func(o *testOptions) { o.Transactions = &scriptedTxns{} })
	topic := node.topic("t", 1, nil)
	part, _ := node.Partition(topic.ID, 0)
	c := dialRaw(t, addr)
	begin := func(epoch int16, seq int32) {
		t.Helper()
		resp := c.ask(txnRequest("id", "t", topic.ID, txnBatchOf(1, epoch, seq, "a")), 11).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("%+v", p)
		}
	}
	is := func(what string, got, want int16, open bool) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %s, expected %s", what, protocol.ErrorName(got), protocol.ErrorName(want))
		}
		if part.LastStableOffset() < part.HighWatermark() != open {
			t.Errorf("%s: a transaction is open: %v", what, !open)
		}
	}
	// coordinator sends a marker as the coordinator's broker would forward it.
	coordinator := func(epoch int16, by int32) int16 {
		t.Helper()
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		req.Version = 1
		req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: 1, ProducerEpoch: epoch, Committed: true, CoordinatorEpoch: by,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
		}}
		resp, err := s.ServeForwarded(t.Context(), 1, req)
		if err != nil {
			t.Fatal(err)
		}
		return resp.(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics[0].Partitions[0].ErrorCode
	}
	is("of a producer that wrote nothing", c.marker(1, 1, math.MaxInt16, false, 0, "t", 0)[0], 0, false)
	begin(3, 0)
	is("of no coordinator there is", c.marker(1, 1, 3, false, math.MaxInt32, "t", 0)[0], protocol.InvalidRequest, true)
	is("of an epoch to come", c.marker(1, 1, 4, false, 0, "t", 0)[0], protocol.InvalidProducerEpoch, true)
	is("the same with version 2", c.marker(2, 1, 5, false, 0, "t", 0)[0], protocol.InvalidProducerEpoch, true)
	is("the coordinator's", coordinator(3, 7), 0, false)
	begin(3, 1)
	is("of the next coordinator", c.marker(1, 1, 3, false, 8, "t", 0)[0], protocol.InvalidRequest, true)
	is("an administrator's", c.marker(1, 1, 3, false, 7, "t", 0)[0], 0, false)
	begin(3, 2)
	is("the next coordinator's", coordinator(3, 8), 0, false)
	begin(4, 0)
	is("an administrator's for version 2", c.marker(2, 1, 5, false, 8, "t", 0)[0], 0, false)
	is("the same again", c.marker(2, 1, 5, false, 8, "t", 0)[0], 0, false)
	is("of the next epoch, where nothing is open", c.marker(2, 1, 6, false, 8, "t", 0)[0], protocol.InvalidProducerEpoch, false)
}
