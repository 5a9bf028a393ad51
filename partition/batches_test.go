package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Both modes of the iterator see the same batches, and fail in the same way.
func TestBatchIterator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		c.append(l, batch(3, -1, 0, 0, "deleted"))
		c.append(l, batch(3, -1, 0, 0, strings.Repeat("x", minReadAhead)))
		c.appendTxn(l, txnBatch(2, 7, 0, 0, "aborted"))
		c.mark(l, Marker{ProducerID: 7})
		c.appendTxn(l, txnBatch(2, 7, 0, 2, "committed"))
		c.mark(l, Marker{ProducerID: 7, Commit: true})
		c.append(l, batch(1, -1, 0, 0, "beyond the end"))
		_, err := l.p.DeleteRecords(t.Context(), 4)
		testkit.Must(t, err)

		for _, headersOnly := range []bool{false, true} {
			fresh := BatchIterator{Log: l.p, End: 12, ReadCommitted: true, HeadersOnly: headersOnly}
			it := fresh
			if _, err := it.Seek(t.Context(), 3); !errors.Is(err, ErrOffsetOutOfRange) {
				t.Errorf("headers only %v: below the log start: %v", headersOnly, err)
			}
			var got []string
			size := 0
			for offset := int64(4); offset < it.End; {
				b, err := it.Seek(t.Context(), offset)
				testkit.Must(t, err)
				data, err := it.Load()
				testkit.Must(t, err)
				if !data.CRCValid() || len(data) != b.Size || data.BaseOffset() != b.First {
					t.Errorf("headers only %v: offset %d: the bytes are not those of the batch", headersOnly, offset)
				}
				got = append(got, fmt.Sprint(b.First, b.Last, b.Control, b.Aborted))
				offset, size = b.Last+1, size+b.Size
			}
			want := []string{
				"3 5 false false", "6 7 false true", "8 8 true false", "9 10 false false", "11 11 true false",
			}
			if !slices.Equal(got, want) || it.Scanned() != size {
				t.Errorf("headers only %v: batches %q, scanned %d of %d bytes", headersOnly, got, it.Scanned(), size)
			}
			if b, err := it.Seek(t.Context(), it.End); b != nil || err != nil {
				t.Errorf("headers only %v: at the end: %v, %v", headersOnly, b, err)
			}
			it.Release()

			it = fresh
			ctx, cancel := context.WithCancel(t.Context())
			_, err := it.Seek(ctx, 9)
			testkit.Must(t, err)
			cancel()
			if b, err := it.Seek(ctx, 10); err != nil || b.First != 9 {
				t.Errorf("headers only %v: within the current batch: %v, %v", headersOnly, b, err)
			}
			if _, err := it.Seek(ctx, 11); !errors.Is(err, context.Canceled) {
				t.Errorf("headers only %v: after the context has ended: %v", headersOnly, err)
			}
			it.Release()
		}
	})
}

// The iterator allocates no more than reading the same batches into one buffer does.
func TestBatchIteratorAddsNoAllocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches = 20
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		for range batches {
			c.append(l, batch(1, -1, 0, 0, "x"))
		}
		synctest.Wait()
		var err error
		direct := testing.AllocsPerRun(100, func() {
			var buf []byte
			for offset := int64(0); offset < batches && err == nil; offset++ {
				buf, err = l.p.ReadBatch(offset, batches, buf)
			}
		})
		iterated := testing.AllocsPerRun(100, func() {
			it := BatchIterator{Log: l.p, End: batches, ReadCommitted: true}
			for offset := int64(0); offset < batches && err == nil; offset++ {
				_, err = it.Seek(t.Context(), offset)
			}
		})
		testkit.Must(t, err)
		if iterated > direct+batches/2 { // the race detector makes pools drop buffers at random
			t.Errorf("%v allocations with the iterator, %v without", iterated, direct)
		}
	})
}
