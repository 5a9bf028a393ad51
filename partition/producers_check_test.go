package partition

import (
	"testing"
	"time"
)

func TestCheckingAKnownProducerDoesNotAllocate(t *testing.T) {
	known := newProducer()
	known.apply(0, seqBatch{})
	p := &Partition{o: Options{MaxProducers: 1, Now: time.Now}}
	p.producers.load(map[int64]*producer{7: known}, txnState{})
	o := &proposal{producerID: 7, seq: seqBatch{first: 1, last: 1}}
	allocations := testing.AllocsPerRun(100, func() {
		st, v := p.checkProducer(o)
		if !v.isNew() || p.producers.admit(o, st, 1) != known {
			t.Fatalf("the producer's next batch is not accepted: %v", v.err)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for each batch", allocations)
	}
}
