package kafka

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Forwarded requests use the same handler table as client requests. An unsupported API or version yields an error, not
// an empty response.
func TestServeForwarded(t *testing.T) {
	s, err := newServer(Options{Node: newSolo(t)})
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 4
	resp, err := s.ServeForwarded(t.Context(), 2, req)
	if err != nil {
		t.Fatal(err)
	}
	if r := resp.(*kmsg.InitProducerIDResponse); r.ErrorCode != 0 || r.ProducerID < 0 {
		t.Fatalf("%+v", r)
	}
	req.Version = 99
	if _, err := s.ServeForwarded(t.Context(), 2, req); err == nil {
		t.Fatal("a version that is not served")
	}
	if _, err := s.ServeForwarded(t.Context(), 2, kmsg.NewPtrProduceRequest()); err == nil {
		t.Fatal("a Produce")
	}
}

// If one partition hangs, the response still reports the other markers before the coordinator times out. Otherwise it
// would resend them all, and none of the transactions could end until the partition recovers.
func TestForwardedAnswersInTime(t *testing.T) {
	t.Parallel()
	node, s, _ := startSolo(t, nil)
	node.topic("t", 2, nil)
	h := &hang{name: "t-1", until: make(chan struct{})}
	node.fs.hangs.Store(h)
	defer close(h.until)
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 1
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: 7, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0, 1}}},
	}}
	for limit := 2 * time.Second; ; limit *= 2 { // the machine may stall for longer than the first limit
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		resp, err := s.ServeForwarded(ctx, 2, req)
		late := ctx.Err()
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		var codes []int16
		for _, p := range resp.(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		if late == nil && slices.Equal(codes, []int16{0, protocol.RequestTimedOut}) {
			return
		}
		if limit > 10*time.Second {
			t.Fatalf("%v, %v", codes, late)
		}
	}
}

// A marker is not written after its sender has given up. The resent marker may have ended the transaction, and before
// KIP-890 the producer's next one has the same epoch, so the late marker would end that too.
func TestMarkersOfWhoHasGone(t *testing.T) {
	node, s, _ := startSolo(t, nil)
	part, _ := node.Partition(node.topic("t", 1, nil).ID, 0)
	g := part.BeginTxnVerification(7, 0)
	if r := part.AppendTxn(txnBatchOf(7, 0, 0, "a"), -1, g, time.Minute).Result(); r.Err != nil {
		t.Fatal(r.Err)
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 1
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: 7, Committed: true, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
	}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.ServeForwarded(ctx, 2, req); err != nil {
		t.Fatal(err)
	}
	if r := part.Append(batchOf(record.CodecNone, "behind it"), -1, time.Minute).Result(); r.Err != nil {
		t.Fatal(r.Err)
	}
	if !part.TxnOngoing(7, 0) {
		t.Error("the transaction has ended")
	}
}
