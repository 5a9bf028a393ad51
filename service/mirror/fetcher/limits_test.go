package fetcher

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/memory"
)

func TestMemoryBudgetCountsAResponseUntilItsLastChunkIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memory.NewPool(100)
		response := hold(b, 100)
		response.refs.Add(1)
		reserved := make(chan bool, 1)
		go func() { reserved <- b.Acquire(t.Context(), 10) == nil }()
		releaseChunks([]chunk{{buffer: response}, {}})
		synctest.Wait()
		if len(reserved) > 0 {
			t.Fatal("memory was reserved beyond the limit")
		}
		response.release()
		if !<-reserved || b.Used() != 10 {
			t.Errorf("%d bytes are used", b.Used())
		}
	})
}

func TestFullStreamIsLeftOutOfRequests(t *testing.T) {
	slow, other := &stream{topic: "t", checked: true}, &stream{topic: "t", partition: 1, checked: true}
	streams := map[*stream]struct{}{slow: {}, other: {}}
	var s session
	next := func() *kmsg.FetchRequest {
		req := kmsg.NewPtrFetchRequest()
		s.fill(req, streams, 1, true)
		if _, _, err := s.read(req, &kmsg.FetchResponse{SessionID: 9}); err != nil {
			t.Fatal(err)
		}
		return req
	}
	next()
	slow.queuedBytes = maxQueuedBytes + 1
	req := next()
	if len(req.Topics) > 0 || len(req.ForgottenTopics) != 1 || req.ForgottenTopics[0].Partitions[0] != 0 {
		t.Errorf("with a full stream: %+v", req)
	}
	slow.queuedBytes = 0
	if req := next(); len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 || req.SessionEpoch != 2 {
		t.Errorf("after it was emptied: %+v", req)
	}
}

// Arbitrary records never make splitBatches panic, and it returns only valid batches.
func FuzzSplitBatches(f *testing.F) {
	f.Add([]byte(append(batchAt(3, "a", "b"), batchAt(9, "c")...)))
	f.Fuzz(func(t *testing.T, data []byte) {
		batches, _ := splitBatches(data)
		for _, b := range batches {
			if !b.CRCValid() || b.Size() != len(b) || b.BaseOffset() < 0 || b.NextOffset() <= b.BaseOffset() {
				t.Errorf("the batch %x", []byte(b))
			}
		}
	})
}
