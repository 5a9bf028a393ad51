package record

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// From any offset, and however little it may decompress at a time, a cursor yields the records that ForEach yields.
func TestCursorIsLikeForEach(t *testing.T) {
	const base, count = 1000, 20
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		builder := Builder{Codec: codec}
		for i := range count {
			builder.Add(int64(500+i), fmt.Append(nil, "key", i), bytes.Repeat([]byte{'v'}, i), Header{[]byte("h"), nil})
		}
		b := builder.Build()
		b.SetBaseOffset(base)
		if codec == CodecGzip {
			b.SetLogAppendTime(777)
		}
		describe := func(r *Record) string {
			return fmt.Sprintf("%d %d %q %q %d\n", r.Offset, r.Timestamp, r.Key, r.Value, r.NumHeaders)
		}
		for from := int64(base - 1); from <= base+count; from++ {
			var want, got string
			err := ForEach(b, Limits{}, func(r *Record) bool {
				if r.Offset >= from {
					want += describe(r)
				}
				return true
			})
			for next := from; next < base+count && err == nil; {
				var c Cursor
				c, err = NewCursor(b, next, 50)
				for err == nil && c.Len() > 0 {
					var r Record
					_, err = c.Next(&r)
					got += describe(&r)
				}
				next = c.End()
			}
			if err != nil || got != want {
				t.Fatalf("codec %d from %d: %v\ngot\n%swant\n%s", codec, from, err, got, want)
			}
		}
	}
}

func FuzzCursor(f *testing.F) {
	var builder Builder
	builder.Add(1, []byte("key"), []byte("value"), Header{[]byte("name"), []byte("text")})
	builder.Add(2, nil, nil)
	f.Add(builder.Build().Records())
	f.Fuzz(func(t *testing.T, records []byte) {
		b := Batch(append(make([]byte, HeaderSize), records...))
		b.Seal(0, 2, 0, 0, -1, -1, -1)
		c, err := NewCursor(b, 1, 0)
		for more := err == nil; more; {
			var r Record
			if more, err = c.Next(&r); more {
				r.Headers(func(Header) bool { return true })
			}
		}
		if err != nil && !errors.Is(err, ErrInvalid) {
			t.Fatal(err)
		}
	})
}
