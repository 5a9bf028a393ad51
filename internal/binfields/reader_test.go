package binfields

import (
	"encoding/binary"
	"testing"
)

func TestReader(t *testing.T) {
	b := binary.BigEndian.AppendUint16([]byte{7}, 300)
	b = binary.BigEndian.AppendUint32(b, 70_000)
	b = binary.BigEndian.AppendUint64(b, 1<<40)
	b = binary.AppendUvarint(b, 1<<63)
	b = binary.AppendVarint(b, -5)
	b = append(b, "end"...)
	r := Reader{Rest: b}
	if r.Byte() != 7 || r.Uint16() != 300 || r.Uint32() != 70_000 || r.Int64() != 1<<40 || r.Uvarint() != 1<<63 || r.Varint() != -5 || string(r.Bytes(3)) != "end" || r.Bad {
		t.Fatalf("a field was read wrongly: %+v", r)
	}
}

// After a missing field, all reads return zero, even if enough bytes remain.
func TestReaderStaysBad(t *testing.T) {
	for name, read := range map[string]func(r *Reader){
		"fixed": func(r *Reader) { r.Uint64() }, "bytes": func(r *Reader) { r.Bytes(4) }, "negative": func(r *Reader) { r.Bytes(-1) },
		"varint": func(r *Reader) { r.Uvarint() }, "count": func(r *Reader) { r.Count(2, 2) },
	} {
		r := Reader{Rest: []byte{0x80, 0x81, 0x82}}
		read(&r)
		if !r.Bad || r.Byte() != 0 || r.Uint32() != 0 || r.Varint() != 0 || r.Bytes(0) != nil || r.Count(1, 1) != 0 {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
