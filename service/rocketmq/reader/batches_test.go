package reader

import (
	"bytes"
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// sliceLog has a batch of one record at each offset, or nil for a gap.
type sliceLog struct {
	batches []record.Batch
	reads   []int // their sizes
}

func newSliceLog(count int) *sliceLog {
	l := &sliceLog{}
	for offset := range int64(count) {
		var builder record.Builder
		builder.Add(1, nil, make([]byte, 1000))
		b := builder.Build()
		b.SetBaseOffset(offset)
		l.batches = append(l.batches, b)
	}
	return l
}

func (l *sliceLog) ReadBatches(offset, end int64, maxBytes int, buf []byte) ([]byte, error) {
	buf = buf[:0]
	for _, b := range l.batches[offset:end] {
		if len(buf) > 0 && len(buf)+len(b) > maxBytes {
			break
		}
		buf = append(buf, b...)
	}
	l.reads = append(l.reads, len(buf))
	return buf, nil
}

func (l *sliceLog) expect(t *testing.T, x *batches, offset, want int64) {
	t.Helper()
	b, err := x.read(l, offset, int64(len(l.batches)))
	testkit.Must(t, err)
	if !bytes.Equal(b, l.batches[want]) {
		t.Fatalf("a read at %d returned the batch at %d, want %d", offset, b.BaseOffset(), want)
	}
}

func TestReadsGrowFromOneBatchToTheLimit(t *testing.T) {
	l, x := newSliceLog(1000), &batches{}
	for offset := range int64(1000) {
		l.expect(t, x, offset, offset)
		if len(x.buf) > maxReadAhead {
			t.Fatalf("a read of %d bytes", len(x.buf))
		}
	}
	if l.reads[0] != len(l.batches[0]) || len(l.reads) > 15 {
		t.Errorf("the sizes of the reads are %v", l.reads)
	}
}

func TestReadAheadSkipsNoGapThatWasFilled(t *testing.T) {
	l, x := newSliceLog(5), &batches{}
	missing := l.batches[2]
	l.batches[2] = nil
	l.expect(t, x, 0, 0)
	l.expect(t, x, 1, 1)
	l.batches[2] = missing
	l.expect(t, x, 2, 2)
}

func TestReadAheadReturnsNoTransactionThatWasRemoved(t *testing.T) {
	const transactional = 0x10
	l, x := newSliceLog(5), &batches{}
	l.batches[2].Seal(transactional, 1, 1, 1, 7, 0, 0)
	l.batches[2].SetBaseOffset(2)
	l.expect(t, x, 0, 0)
	l.expect(t, x, 1, 1)
	l.batches[2] = nil
	l.expect(t, x, 2, 3)
}

func TestTruncatedBatchIsCorrupt(t *testing.T) {
	l, x := newSliceLog(3), &batches{}
	l.batches[2] = l.batches[2][:100]
	l.expect(t, x, 0, 0)
	l.expect(t, x, 1, 1)
	if _, err := x.read(l, 2, 3); !errors.Is(err, partition.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

func TestReadsContinueAcrossManySmallBatches(t *testing.T) {
	t.Parallel()
	s := newStage(t, 2, 1, 2)
	for i := range 20 {
		s.store(int8(i%2)*record.CodecZstd, "a", "b", "c")
	}
	for broker := range s.readers {
		for next := int64(0); next < 60; {
			res := s.read(broker, s.request(next))
			for _, offset := range s.offsets(res) {
				if offset != next {
					t.Fatalf("got offset %d, want %d", offset, next)
				}
				next++
			}
			if res.Status != Found || res.Next != next {
				t.Fatalf("%+v", res)
			}
		}
	}
}
