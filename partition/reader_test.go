package partition

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// batchesRead returns the base offsets of the batches that reads of random sizes return, from the log start to limit.
func batchesRead(t *testing.T, rd *reader, rnd *rand.Rand, limit int64) (bases []int64) {
	t.Helper()
	for offset := rd.LogStart(); offset < limit; {
		request := ReadRequest{Offset: offset, MaxBytes: rnd.IntN(400), MinOne: true, ReadCommitted: true}
		res, err := rd.readConsistent(request, rd.offsets(), limit)
		testkit.Must(t, err)
		if len(res.Ranges) == 0 {
			t.Fatalf("a read at offset %d returned nothing, want a batch below %d", offset, limit)
		}
		for _, r := range res.Ranges {
			data, err := readRange(r, nil)
			testkit.Must(t, err)
			for b := record.Batch(data); len(b) > 0; b = b[b.Size():] {
				bases = append(bases, b.BaseOffset())
			}
			offset = r.NextOffset
		}
		res.Release()
	}
	return bases
}

// While only a part of the log is committed, a reader gets exactly the batches between the log start and its limit,
// which is the high watermark or the last stable offset.
func TestReaderReturnsExactlyTheCommittedBatches(t *testing.T) {
	for seed := range uint64(50) {
		rnd, log := rand.New(rand.NewPCG(seed, 1)), randomLog(t, seed)
		p := withoutRaft(log)
		testkit.Must(t, p.applier.replay(1+rnd.Uint64N(log.LastIndex())))

		for _, limit := range []int64{p.HighWatermark(), p.LastStableOffset()} {
			var want []int64
			testkit.Must(t, log.Scan(1, func(e segment.Entry) bool {
				if e.Type == segment.Batch && e.NextOffset > p.LogStart() && e.NextOffset <= limit {
					want = append(want, e.BaseOffset)
				}
				return true
			}))
			if got := batchesRead(t, &p.reader, rnd, limit); !slices.Equal(got, want) {
				t.Fatalf("seed %d: reading up to offset %d returned the batches at %v, want %v", seed, limit, got, want)
			}
		}
	}
}

func TestReaderChecksItsLimit(t *testing.T) {
	p := withoutRaft(randomLog(t, 1))
	mustViolate(t, "a read above the high watermark", func() {
		_, _ = p.reader.readConsistent(ReadRequest{MinOne: true}, p.offsets(), p.log.NextOffset())
	})
}
