package kafka

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

// txnAsker sends transactional requests to a broker that coordinates everything.
type txnAsker struct {
	*rawConn
	t  *testing.T
	id string
}

func newTxnAsker(t *testing.T, addr, id string) *txnAsker {
	t.Helper()
	a := &txnAsker{rawConn: dialRaw(t, addr), t: t, id: id}
	testkit.UntilOK(t, "the expected state", func() error {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorType, req.CoordinatorKeys = 1, []string{id}
		c := a.ask(req, 4).(*kmsg.FindCoordinatorResponse).Coordinators[0]
		if c.ErrorCode != 0 {
			return errCode(c.ErrorCode)
		}
		_, code := a.init(-1, -1, 4)
		return errCode(code)
	})
	return a
}

func errCode(code int16) error {
	if code == 0 {
		return nil
	}
	return apiError(code, protocol.ErrorName(code))
}

func (a *txnAsker) init(id int64, epoch, version int16) (*kmsg.InitProducerIDResponse, int16) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &a.id, 60_000, id, epoch
	resp := a.ask(req, version).(*kmsg.InitProducerIDResponse)
	return resp, resp.ErrorCode
}

func (a *txnAsker) add(id int64, epoch, version int16, topic string, parts ...int32) []int16 {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	if version < 4 {
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = a.id, id, epoch
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: parts}}
	} else {
		req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: a.id, ProducerID: id, ProducerEpoch: epoch, VerifyOnly: true,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: parts}},
		}}
	}
	resp := a.ask(req, version).(*kmsg.AddPartitionsToTxnResponse)
	var codes []int16
	if version < 4 {
		for _, p := range resp.Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		return codes
	}
	for _, p := range resp.Transactions[0].Topics[0].Partitions {
		codes = append(codes, p.ErrorCode)
	}
	return codes
}

func (a *txnAsker) end(id int64, epoch, version int16, commit bool) *kmsg.EndTxnResponse {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = a.id, id, epoch, commit
	return a.ask(req, version).(*kmsg.EndTxnResponse)
}

func (a *txnAsker) describe() kmsg.DescribeTransactionsResponseTransactionState {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{a.id}
	return a.ask(req, 0).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
}

// Tests the transactional requests directly: their error codes by version, and what the admin APIs report.
func TestTransactionRequests(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if _, err := adminOf(groupClient(t, addr)).CreateTopic(ctx, 2, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	a := newTxnAsker(t, addr, "orders")
	testkit.UntilOK(t, "the expected state", func() error { // the other coordinators here may begin a moment later
		return errCode(a.ask(kmsg.NewPtrListTransactionsRequest(), 2).(*kmsg.ListTransactionsResponse).ErrorCode)
	})
	first, code := a.init(-1, -1, 0)
	if code != 0 || first.ProducerID < 0 || first.ProducerEpoch < 1 {
		t.Fatalf("%+v", first)
	}
	id, epoch := first.ProducerID, first.ProducerEpoch

	// Refusals of InitProducerId.
	if _, code := a.init(id, epoch-1, 4); code != protocol.ProducerFenced {
		t.Errorf("an old epoch: %d", code)
	}
	if _, code := a.init(id, epoch-1, 3); code != protocol.InvalidProducerEpoch {
		t.Errorf("an old epoch, old client: %d", code)
	}
	if _, code := a.init(id, -1, 4); code != protocol.InvalidRequest {
		t.Errorf("half an identity: %d", code)
	}
	for _, timeout := range []int32{0, 900_001} {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &a.id, timeout
		if resp := a.ask(req, 5).(*kmsg.InitProducerIDResponse); resp.ErrorCode != protocol.InvalidTransactionTimeout {
			t.Errorf("timeout %d: %d", timeout, resp.ErrorCode)
		}
	}

	// Partitions.
	if codes := a.add(id, epoch, 3, "t", 0, 7); codes[0] != protocol.OperationNotAttempted || codes[1] != protocol.UnknownTopicOrPartition {
		t.Errorf("a partition that is not there: %v", codes)
	}
	if codes := a.add(id, epoch, 5, "t", 0); codes[0] != protocol.TransactionAbortable {
		t.Errorf("verified before it was added: %v", codes)
	}
	if codes := a.add(id, epoch, 0, "t", 0, 1); codes[0] != 0 || codes[1] != 0 {
		t.Fatalf("add: %v", codes)
	}
	if codes := a.add(id, epoch, 5, "t", 0); codes[0] != 0 {
		t.Errorf("verify: %v", codes)
	}
	if codes := a.add(id, epoch-1, 1, "t", 0); codes[0] != protocol.InvalidProducerEpoch {
		t.Errorf("fenced, old client: %v", codes)
	}
	if codes := a.add(id, epoch-1, 2, "t", 0); codes[0] != protocol.ProducerFenced {
		t.Errorf("fenced: %v", codes)
	}
	if codes := a.add(id+1, epoch, 2, "t", 0); codes[0] != protocol.InvalidProducerIDMapping {
		t.Errorf("another producer: %v", codes)
	}

	// Administration.
	if d := a.describe(); d.State != "Ongoing" || d.ProducerID != id || d.ProducerEpoch != epoch || d.TimeoutMillis != 60_000 ||
		len(d.Topics) != 1 || len(d.Topics[0].Partitions) != 2 || d.StartTimestamp <= 0 {
		t.Errorf("%+v", d)
	}
	nobody := *a
	nobody.id = "nobody"
	if d := nobody.describe(); d.ErrorCode != protocol.TransactionalIDNotFound {
		t.Errorf("%+v", d)
	}
	pattern, wrong := "ord.*", "("
	for _, c := range []struct {
		change func(*kmsg.ListTransactionsRequest)
		want   int
		code   int16
	}{
		{func(*kmsg.ListTransactionsRequest) {}, 1, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Ongoing", "Nonsense"} }, 1, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Empty"} }, 0, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.ProducerIDFilters = []int64{id} }, 1, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.ProducerIDFilters = []int64{id + 1} }, 0, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.DurationFilterMillis = 3_600_000 }, 0, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = &pattern }, 1, 0},
		{func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = &wrong }, 0, protocol.InvalidRegularExpression},
	} {
		req := kmsg.NewPtrListTransactionsRequest()
		c.change(req)
		resp := a.ask(req, 2).(*kmsg.ListTransactionsResponse)
		if resp.ErrorCode != c.code || len(resp.TransactionStates) != c.want {
			t.Errorf("%+v: %+v", req, resp)
		}
		if len(req.StateFilters) == 2 && (len(resp.UnknownStateFilters) != 1 || resp.UnknownStateFilters[0] != "Nonsense") {
			t.Errorf("unknown filters %v", resp.UnknownStateFilters)
		}
	}

	// Ends.
	if r := a.end(id, epoch-1, 1, true); r.ErrorCode != protocol.InvalidProducerEpoch {
		t.Errorf("fenced, old client: %d", r.ErrorCode)
	}
	if r := a.end(id, epoch-1, 5, true); r.ErrorCode != protocol.ProducerFenced {
		t.Errorf("fenced: %d", r.ErrorCode)
	}
	if r := nobody.end(id, epoch, 5, true); r.ErrorCode != protocol.InvalidProducerIDMapping {
		t.Errorf("unknown: %d", r.ErrorCode)
	}
	if r := a.end(id, epoch, 5, true); r.ErrorCode != 0 || r.ProducerID != id || r.ProducerEpoch != epoch+1 {
		t.Fatalf("commit: %+v", r)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		// The same answer to the same request, before and after the markers are written.
		if r := a.end(id, epoch, 5, true); r.ErrorCode != 0 || r.ProducerID != id || r.ProducerEpoch != epoch+1 {
			return errCode(max(r.ErrorCode, 1))
		}
		return nil
	})
	if d := a.describe(); d.State != "CompleteCommit" || len(d.Topics) != 0 {
		t.Errorf("%+v", d)
	}
	if r := a.end(id, epoch, 5, false); r.ErrorCode != protocol.InvalidTxnState {
		t.Errorf("abort after commit: %d", r.ErrorCode)
	}
	if r := a.end(id, epoch+1, 4, false); r.ErrorCode != protocol.InvalidTxnState {
		t.Errorf("abort of nothing, old client: %d", r.ErrorCode)
	}
}

// A KIP-848 member's epoch is one behind, because its heartbeat response is in flight. With its old epoch, it can
// commit transactional offsets for the partitions that it keeps, but not for revoked ones.
func TestTransactionDuringRebalance(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := adminOf(groupClient(t, addr)).CreateTopic(ctx, 2, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	a := newTxnAsker(t, addr, "loop")
	who, code := a.init(-1, -1, 4)
	if code != 0 {
		t.Fatal(protocol.ErrorName(code))
	}
	beat := func(member string, epoch int32, owned *kmsg.ConsumerGroupHeartbeatResponseAssignment) (resp *kmsg.ConsumerGroupHeartbeatResponse) {
		t.Helper()
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = "g", member, epoch
		if epoch == 0 {
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		if owned != nil {
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: owned.Topics[0].TopicID, Partitions: owned.Topics[0].Partitions}}
		}
		testkit.UntilOK(t, "the expected state", func() error {
			resp = a.ask(req, 1).(*kmsg.ConsumerGroupHeartbeatResponse)
			return errCode(resp.ErrorCode)
		})
		return resp
	}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{"g"}
	a.ask(find, 4) // makes __consumer_offsets
	one := beat("one", 0, nil)
	beat("two", 0, nil)
	less := beat("one", one.MemberEpoch, nil)
	if next := beat("one", one.MemberEpoch, less.Assignment); next.MemberEpoch != one.MemberEpoch+1 {
		t.Fatalf("%+v", next)
	}
	kept := less.Assignment.Topics[0].Partitions[0]
	for partition, want := range map[int32]int16{kept: 0, 1 - kept: protocol.IllegalGeneration} {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = a.id, "g", who.ProducerID, who.ProducerEpoch
		req.MemberID, req.Generation = "one", one.MemberEpoch
		rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset = partition, 1
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{rp}}}
		var code int16
		testkit.UntilOK(t, "the expected state", func() error { // a disk may take longer than the coordinators wait for one another
			code = a.ask(req, 5).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
			if code == protocol.CoordinatorLoadInProgress || code == protocol.CoordinatorNotAvailable {
				return errCode(code)
			}
			return nil
		})
		if code != want {
			t.Errorf("partition %d, of which it has %d: %s", partition, kept, protocol.ErrorName(code))
		}
	}
	// From version 6 on topics have their IDs in place of names.
	id := less.Assignment.Topics[0].TopicID
	for topic, want := range map[[16]byte]int16{id: 0, {9}: protocol.UnknownTopicID} {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = a.id, "g", who.ProducerID, who.ProducerEpoch
		req.MemberID, req.Generation = "one", one.MemberEpoch
		rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset = kept, 2
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{TopicID: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{rp}}}
		if rt := a.ask(req, 6).(*kmsg.TxnOffsetCommitResponse).Topics[0]; rt.TopicID != topic || rt.Partitions[0].ErrorCode != want {
			t.Errorf("by ID: %+v, want %s", rt, protocol.ErrorName(want))
		}
	}
}
