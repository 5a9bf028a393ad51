package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

// shareStage is a broker with a topic "t" of one partition, which the share group "g" reads from its beginning.
type shareStage struct {
	t    *testing.T
	ctx  context.Context
	s    *Server
	addr string
	cl   *kgo.Client
	adm  *kadm.Client
	id   [16]byte
}

func newShareStage(t *testing.T, settings map[string]string, with ...func(*testOptions)) *shareStage {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	w := &shareStage{t: t, ctx: ctx}
	w.s, w.addr = groupServer(t, settings, with...)
	w.cl = groupClient(t, w.addr, kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())
	w.adm = adminOf(w.cl)
	w.id = w.createTopic("t", nil)
	w.is(w.set("share.auto.offset.reset", "earliest"), 0)
	return w
}

func (w *shareStage) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// is checks an error code.
func (w *shareStage) is(got, want int16) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("%s, want %s", protocol.ErrorName(got), protocol.ErrorName(want))
	}
}

func (w *shareStage) createTopic(name string, configs map[string]*string) [16]byte {
	w.t.Helper()
	made, err := w.adm.CreateTopic(w.ctx, 1, 1, configs, name)
	w.must(err)
	return made.ID
}

// set changes a setting of the group.
func (w *shareStage) set(name, value string) int16 {
	w.t.Helper()
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}).RequestWith(w.ctx, w.cl)
	w.must(err)
	return resp.Resources[0].ErrorCode
}

// produce writes records as one batch.
func (w *shareStage) produce(records ...*kgo.Record) {
	w.t.Helper()
	failed := kgo.AbortingFirstErrPromise(w.cl)
	for _, r := range records {
		w.cl.Produce(w.ctx, r, failed.Promise())
	}
	w.must(w.cl.Flush(w.ctx))
	w.must(failed.Err())
}

// produceN writes a batch of n records.
func (w *shareStage) produceN(n int) {
	w.t.Helper()
	var records []*kgo.Record
	for i := range n {
		records = append(records, kgo.KeyStringRecord("k", strconv.Itoa(i)))
	}
	w.produce(records...)
}

// stands checks the group's start offset and lag in partition 0.
func (w *shareStage) stands(start, lag int64) {
	w.t.Helper()
	resp, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
		GroupID: "g", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}},
	}}}).RequestWith(w.ctx, w.cl)
	w.must(err)
	w.is(resp.Groups[0].ErrorCode, 0)
	if p := resp.Groups[0].Topics[0].Partitions[0]; p.ErrorCode != 0 || p.StartOffset != start || p.Lag != lag {
		w.t.Fatalf("%+v, want start %d and lag %d", p, start, lag)
	}
}

func (w *shareStage) alter(offset int64) error {
	answers, err := w.adm.AlterShareGroupOffsets(w.ctx, "g", kadm.Offsets{"t": {0: {Topic: "t", At: offset}}})
	if err != nil {
		return err
	}
	return answers.Error()
}

// sharer acts as one member of the group, on its own connection.
type sharer struct {
	*shareStage
	conn      *rawConn
	name      string
	epoch     int32 // of its share session
	partition int32
}

// stranger returns a client that is not a member.
func (w *shareStage) stranger(name string) *sharer {
	return &sharer{shareStage: w, conn: dialRaw(w.t, w.addr), name: name}
}

func (w *shareStage) join(name string) *sharer {
	w.t.Helper()
	m := w.stranger(name)
	w.is(m.beat(0, "t").ErrorCode, 0)
	return m
}

// beat sends a heartbeat, and retries while there is no coordinator.
func (m *sharer) beat(epoch int32, topics ...string) (resp *kmsg.ShareGroupHeartbeatResponse) {
	m.t.Helper()
	_, _ = m.s.groups.Find(m.ctx, "g") // creates the coordinator's topic
	testkit.UntilOK(m.t, "the expected state", func() error {
		req := &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: m.name, MemberEpoch: epoch, SubscribedTopicNames: topics}
		resp = m.conn.ask(req, 1).(*kmsg.ShareGroupHeartbeatResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); kerr.IsRetriable(err) {
			return err
		}
		return nil
	})
	return resp
}

func acks(first, last int64, types ...int8) ackBatch {
	return ackBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// Acknowledge types.
const (
	gap int8 = iota
	accept
	release
	reject
	renew
)

// request is the session's next ShareFetch. It does not wait for records.
func (m *sharer) request(batches ...ackBatch) *kmsg.ShareFetchRequest {
	p := kmsg.ShareFetchRequestTopicPartition{Partition: m.partition}
	for _, b := range batches {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
	}
	m.epoch++
	return &kmsg.ShareFetchRequest{
		GroupID: new("g"), MemberID: &m.name, ShareSessionEpoch: m.epoch - 1, MaxBytes: 1 << 20, MaxRecords: 500,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{p}}},
	}
}

func (m *sharer) fetch(req *kmsg.ShareFetchRequest) *kmsg.ShareFetchResponse {
	m.t.Helper()
	return m.conn.ask(req, 2).(*kmsg.ShareFetchResponse)
}

// only returns the one partition of an answer.
func (m *sharer) only(resp *kmsg.ShareFetchResponse) kmsg.ShareFetchResponseTopicPartition {
	m.t.Helper()
	m.is(resp.ErrorCode, 0)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		m.t.Fatalf("%+v", resp)
	}
	return resp.Topics[0].Partitions[0]
}

// brings checks a response's acquired records, written as "first-last/deliveries". It returns the offsets of the
// records sent.
func (m *sharer) brings(resp *kmsg.ShareFetchResponse, want string) (sent []int64) {
	m.t.Helper()
	p := m.only(resp)
	m.is(p.ErrorCode, 0)
	m.is(p.AcknowledgeErrorCode, 0)
	read, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true},
		&kmsg.FetchResponseTopicPartition{RecordBatches: p.Records}, kgo.DefaultDecompressor(), nil)
	m.must(read.Err)
	for _, r := range read.Records {
		sent = append(sent, r.Offset)
	}
	var got []string
	for _, a := range p.AcquiredRecords {
		got = append(got, fmt.Sprintf("%d-%d/%d", a.FirstOffset, a.LastOffset, a.DeliveryCount))
		if !slices.Contains(sent, a.FirstOffset) || !slices.Contains(sent, a.LastOffset) {
			m.t.Fatalf("%+v is acquired, and %v are sent", a, sent)
		}
	}
	if strings.Join(got, " ") != want || p.CurrentLeader.LeaderID != -1 {
		m.t.Fatalf("acquired %q, want %q; leader %+v", got, want, p.CurrentLeader)
	}
	return sent
}

// gets fetches once, with acknowledgements.
func (m *sharer) gets(want string, batches ...ackBatch) []int64 {
	m.t.Helper()
	return m.brings(m.fetch(m.request(batches...)), want)
}

// acknowledge sends a ShareAcknowledge, and returns the error of the request or else that of the partition.
func (m *sharer) acknowledge(renews bool, batches ...ackBatch) int16 {
	m.t.Helper()
	resp := m.conn.ask(&kmsg.ShareAcknowledgeRequest{
		GroupID: new("g"), MemberID: &m.name, ShareSessionEpoch: m.epoch, IsRenewAck: renews,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}}}},
	}, 2).(*kmsg.ShareAcknowledgeResponse)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	m.epoch++
	return resp.Topics[0].Partitions[0].ErrorCode
}
