package topiclog

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// batchAt returns a batch with one version of the subject s.
func batchAt(offset int64, version int) []byte {
	var b record.Builder
	b.Add(0, fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":"s","version":%d,"magic":1}`, version),
		fmt.Appendf(nil, `{"id":%d,"schema":"\"int\""}`, version))
	batch := b.Build()
	batch.SetBaseOffset(offset)
	return batch
}

func TestRuleG5AReaderThatCompactionHasOvertakenStartsAgain(t *testing.T) {
	r := newReplay(lineage{})
	testkit.Must(t, r.apply(page{next: 1, batches: batchAt(0, 1)}))
	published := r.state
	// Offset 1 was the tombstone of version 1. Both records have been removed.
	for r.next < 4 {
		offset := max(r.next, 2)
		testkit.Must(t, r.apply(page{next: offset + 1, cleanedBefore: 4, cleanedAfter: 4, batches: batchAt(offset, int(offset))}))
	}
	var ids []int32
	for v := range r.state.Since(0) {
		ids = append(ids, v.ID)
	}
	if !slices.Equal(ids, []int32{2, 3}) || published.Len() != 1 {
		t.Errorf("the state has the IDs %v, and the published one has %d", ids, published.Len())
	}
}

func TestReplayStopsAtDamageAndAtTheSizeLimit(t *testing.T) {
	r := newReplay(lineage{})
	damaged := batchAt(1, 2)
	damaged[len(damaged)-2] ^= 1
	if err := r.apply(page{next: 2, batches: append(batchAt(0, 1), damaged...)}); !errors.Is(err, record.ErrCorrupt) || r.next != 1 {
		t.Errorf("after a damaged batch: %v at offset %d", err, r.next)
	}
	r.state.Bytes = maxReplayBytes
	for offset := int64(1); offset <= 2; offset++ {
		if err := r.apply(page{next: offset + 1, batches: batchAt(offset, 1+int(offset))}); !errors.Is(err, errTooLarge) || r.next != 2 {
			t.Errorf("above the limit: %v at offset %d", err, r.next)
		}
	}
}

// Records are decoded in parallel, and each of these replaces the previous one.
func TestRecordsApplyInTheirOrder(t *testing.T) {
	p := page{next: 2*maxPending + 1000}
	for offset := range p.next {
		p.batches = append(p.batches, batchAt(offset, 1)...)
	}
	r := newReplay(lineage{})
	testkit.Must(t, r.apply(p))
	if all := slices.Collect(r.state.Since(0)); len(all) != 1 || all[0].Offset != p.next-1 {
		t.Errorf("the versions are %+v", all)
	}
}
