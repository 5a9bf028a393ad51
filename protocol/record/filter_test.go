package record

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// With every codec, the kept records are unchanged and keep their offsets and timestamps. The header describes them,
// and is otherwise unchanged.
func TestFilter(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := Builder{
			Codec: int8(rapid.IntRange(0, 4).Draw(rt, "codec")), HasProducer: true, ProducerID: 7, ProducerEpoch: 3, BaseSequence: 40,
			Transactional: rapid.Bool().Draw(rt, "transactional"),
		}
		n := rapid.IntRange(1, 30).Draw(rt, "records")
		for i := range n {
			value := bytes.Repeat([]byte{byte(i)}, rapid.IntRange(0, 4000).Draw(rt, "size"))
			b.Add(1000+int64(rapid.IntRange(-50, 50).Draw(rt, "time")), fmt.Appendf(nil, "key-%d", i), value, Header{Key: []byte("h"), Value: []byte{byte(i)}})
		}
		in := b.Build()
		in.SetBaseOffset(500)
		in.SetLeaderEpoch(9)
		if rapid.Bool().Draw(rt, "appendTime") {
			in.SetLogAppendTime(5000)
		}
		stay := rapid.SliceOfN(rapid.Bool(), n, n).Draw(rt, "stay")
		var want []string
		latest := int64(-1)
		all := func(b Batch, pick func(int32) bool) (out []string) {
			err := ForEach(b, Limits{}, func(r *Record) bool {
				if pick(r.OffsetDelta) {
					out = append(out, fmt.Sprintf("%d %d %s %x %d", r.Offset, r.Timestamp, r.Key, r.Value, r.NumHeaders))
					latest = max(latest, r.Timestamp)
				}
				return true
			})
			if err != nil {
				rt.Fatal(err)
			}
			return out
		}
		want = all(in, func(i int32) bool { return stay[i] })
		keptLatest := latest
		before := bytes.Clone(in)
		out, kept, err := Filter(in, Limits{}, func(r *Record) bool { return stay[r.OffsetDelta] })
		if err != nil {
			rt.Fatal(err)
		}
		if !bytes.Equal(in, before) {
			rt.Fatal("the batch was changed")
		}
		if _, err := Check(out); err != nil {
			rt.Fatal(err)
		}
		if got := all(out, func(int32) bool { return true }); fmt.Sprint(got) != fmt.Sprint(want) || kept != len(want) || int(out.Count()) != kept {
			rt.Fatalf("%d records stay of %d", len(got), len(want))
		}
		if out.BaseOffset() != 500 || out.LastOffset() != in.LastOffset() || out.LeaderEpoch() != 9 || out.ProducerID() != 7 ||
			out.ProducerEpoch() != 3 || out.BaseSequence() != 40 || out.BaseTimestamp() != in.BaseTimestamp() ||
			out.Transactional() != in.Transactional() || out.LogAppendTime() != in.LogAppendTime() {
			rt.Fatalf("header %x, was %x", out[:HeaderSize], in[:HeaderSize])
		}
		switch {
		case kept > 0 && (out.Codec() != in.Codec() || out.MaxTimestamp() != keptLatest):
			rt.Fatalf("codec %d, max timestamp %d of %d", out.Codec(), out.MaxTimestamp(), keptLatest)
		case kept == 0 && (out.Codec() != CodecNone || out.MaxTimestamp() != in.MaxTimestamp() || len(out) != HeaderSize):
			rt.Fatalf("an empty batch %x", out)
		case kept == n && &out[0] != &in[0]:
			rt.Fatal("a batch of which all stays is copied")
		}
	})
}

// Compaction can read every record that a compacted topic accepts. One unreadable record would block the compaction of
// the whole log.
func TestCompactedTakesWhatFilterReads(t *testing.T) {
	limits := Limits{MaxRecordBytes: 1 << 20}
	for _, size := range []int{1 << 19, 1 << 21} {
		b := Builder{Codec: CodecZstd}
		b.Add(1, []byte("k"), make([]byte, size))
		batch := b.Build()
		_, refused := Validate(batch, &ValidateOptions{Compacted: true, Limits: limits})
		_, _, err := Filter(batch, limits, func(*Record) bool { return true })
		if (refused == nil) != (err == nil) || err != nil && !errors.Is(refused, ErrTooLarge) {
			t.Errorf("%d bytes: taken with %v, compacted with %v", size, refused, err)
		}
		if _, err := Validate(batch, &ValidateOptions{Limits: limits}); err != nil {
			t.Errorf("%d bytes, not compacted: %v", size, err)
		}
	}
}
