package record

import (
	"errors"
	"io"
	"runtime"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func noiseBatch(codec int8, size int) Batch {
	b := Builder{Codec: codec}
	b.Add(1, nil, noise(size))
	b.Add(2, nil, noise(size))
	return b.Build()
}

// fitEncoders applies the heap of a broker until the test ends.
func fitEncoders(t *testing.T, heap int64) {
	before := lanes.Load()
	t.Cleanup(func() { lanes.Store(before) })
	FitEncoders(heap)
}

// An encoder that is in use cannot be reused, so each caller that overlaps another one would allocate its own.
func TestConcurrentRewritesShareFewEncoders(t *testing.T) {
	const callers = 16
	fitEncoders(t, 192<<20)
	batch := noiseBatch(CodecNone, 100_000)

	for _, level := range []int{3, 6, 12} {
		// Keep the one or two encoders that the callers can have from being collected.
		var held []*encoder
		lane := laneOf(kindOf(CodecZstd, level))
		for range cap(lane.slots) {
			e, err := openEncoder(CodecZstd, level, io.Discard)
			testkit.Must(t, err)
			held = append(held, e)
		}

		var before, after runtime.MemStats
		var wg sync.WaitGroup
		runtime.ReadMemStats(&before)
		for range callers {
			wg.Go(func() {
				if _, err := Rewrite(batch, CodecZstd, level, Limits{}); err != nil {
					t.Error(err)
				}
			})
		}
		runtime.Gosched()
		for _, e := range held {
			e.release()
		}
		wg.Wait()
		runtime.ReadMemStats(&after)
		runtime.KeepAlive(held)

		const allowed = 24 << 20 // the results, and the windows of the held encoders
		if got := after.TotalAlloc - before.TotalAlloc; got > allowed {
			t.Errorf("%d rewrites at level %d allocated %d MiB, want at most %d", callers, level, got>>20, allowed>>20)
		}
	}
}

// A failure blocks the test.
func TestExpensiveLevelsDoNotHoldUpCheapOnes(t *testing.T) {
	source := noiseBatch(CodecLZ4, 1000)

	// Occupy every expensive encoder, each in the middle of a compressed source.
	for _, level := range []int{6, 12} {
		for range cap(laneOf(kindOf(CodecZstd, level)).slots) {
			e, err := openEncoder(CodecZstd, level, io.Discard)
			testkit.Must(t, err)
			defer e.release()
			_, err = e.decompress(source)
			testkit.Must(t, err)
		}
	}

	for _, codec := range []int8{CodecNone, CodecGzip, CodecSnappy, CodecZstd} {
		_, err := Rewrite(source, codec, 0, Limits{})
		testkit.Must(t, err)
	}
	_, _, err := Filter(source, Limits{}, func(r *Record) bool { return r.Offset == 0 })
	testkit.Must(t, err)
}

// A failure blocks the test.
func TestFailedRewriteReturnsItsEncoder(t *testing.T) {
	source := noiseBatch(CodecSnappy, 200_000)
	for _, kind := range []encoderKind{{CodecGzip, 0}, {CodecGzip, 9}, {CodecLZ4, 0}, {CodecZstd, 0}, {CodecZstd, 6}} {
		for range maxCoders + 1 {
			_, err := Rewrite(source, kind.codec, kind.level, Limits{MaxRecordBytes: 10})
			if !errors.Is(err, ErrTooLarge) {
				t.Fatalf("a rewrite with %+v into 10 bytes returned %v, want ErrTooLarge", kind, err)
			}
		}

		// The next user of the encoder must see nothing of the failure.
		batch, err := Rewrite(source, kind.codec, kind.level, Limits{})
		testkit.Must(t, err)
		testkit.Must(t, ForEach(batch, Limits{}, func(*Record) bool { return true }))
	}
}

func TestEncodersFitTheirLane(t *testing.T) {
	data := noise(300_000)
	for _, kind := range []encoderKind{
		{CodecGzip, 0},
		{CodecGzip, 9},
		{CodecSnappy, 0},
		{CodecLZ4, 0},
		{CodecLZ4, 17},
		{CodecZstd, 1},
		{CodecZstd, 5},
		{CodecZstd, 9},
		{CodecZstd, 17},
		{CodecZstd, 22},
	} {
		kind = kindOf(kind.codec, kind.level)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w, err := newCompressor(kind)
		testkit.Must(t, err)
		w.Reset(io.Discard)
		_, err = w.Write(data)
		testkit.Must(t, errors.Join(err, w.Close()))
		runtime.ReadMemStats(&after)

		if got, want := int64(after.TotalAlloc-before.TotalAlloc), laneOf(kind).bytes; got > want {
			t.Errorf("an encoder for %+v allocated %d bytes, want at most %d", kind, got, want)
		}
	}
}
