package record

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestPartsCoverEveryOffsetOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		builder := Builder{Codec: rapid.Int8Range(CodecNone, CodecZstd).Draw(t, "codec")}
		values := rapid.SliceOfN(rapid.SliceOfN(rapid.Byte(), 1, 100), 1, 30).Draw(t, "values")
		for _, value := range values {
			builder.Add(1, nil, value)
		}
		const base = 1000
		b := builder.Build()
		b.SetBaseOffset(base)
		maxBytes, maxRecords := rapid.IntRange(0, 400).Draw(t, "bytes"), rapid.IntRange(1, 9).Draw(t, "records")

		var read [][]byte
		last := Part{Next: base}
		for offset := int64(base); offset < b.NextOffset(); offset++ {
			p, err := PartAt(b, offset, maxBytes, maxRecords)
			if err != nil {
				t.Fatal(err)
			}
			if offset < last.Next {
				if p.First != last.First || p.Next != last.Next || !bytes.Equal(p.Data, last.Data) {
					t.Fatalf("the offsets %d and %d give different parts", last.First, offset)
				}
				continue
			}
			last = p
			count := int(p.Data.Count())
			if _, err := Check(p.Data); err != nil || p.First != offset || count > maxRecords || (count > 1 && len(p.Data) > maxBytes) {
				t.Fatalf("the part for %d starts at %d, with %d records in %d bytes: %v", offset, p.First, count, len(p.Data), err)
			}
			err = ForEach(p.Data, Limits{}, func(r *Record) bool {
				if r.Offset != base+int64(len(read)) {
					t.Fatalf("record %d has the offset %d", len(read), r.Offset)
				}
				read = append(read, r.Value)
				return true
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if !slices.EqualFunc(read, values, bytes.Equal) {
			t.Fatalf("read %q", read)
		}
	})
}
