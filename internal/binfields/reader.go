// Package binfields decodes the fields of inter-broker messages and of files. Fixed-width integers are big-endian.
package binfields

import "encoding/binary"

// Reader consumes fields from the front of Rest. If the input is too short, it sets Bad, discards Rest and returns zero
// values from then on. The slices that it returns alias Rest.
type Reader struct {
	Rest []byte
	Bad  bool
}

// Fail marks the input as malformed.
func (r *Reader) Fail() { r.Rest, r.Bad = nil, true }

// Bytes returns the next n bytes, or nil if there are fewer.
func (r *Reader) Bytes(n int) []byte {
	if r.Bad || n < 0 || n > len(r.Rest) {
		r.Fail()
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

var zeros [8]byte

// fixed returns the next n bytes (at most 8), or zeros on failure. The caller must not modify them.
func (r *Reader) fixed(n int) []byte {
	if b := r.Bytes(n); b != nil {
		return b
	}
	return zeros[:n]
}

func (r *Reader) Byte() byte     { return r.fixed(1)[0] }
func (r *Reader) Uint16() uint16 { return binary.BigEndian.Uint16(r.fixed(2)) }
func (r *Reader) Uint32() uint32 { return binary.BigEndian.Uint32(r.fixed(4)) }
func (r *Reader) Uint64() uint64 { return binary.BigEndian.Uint64(r.fixed(8)) }
func (r *Reader) Int64() int64   { return int64(r.Uint64()) }

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Varint reads a zigzag-encoded varint.
func (r *Reader) Varint() int64 {
	u := r.Uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

// Count returns n if Rest can hold n elements of at least size bytes each. Otherwise it fails and returns 0, so that a
// corrupt count cannot cause a large allocation.
func (r *Reader) Count(n uint64, size int) int {
	if n > uint64(len(r.Rest)/size) {
		r.Fail()
		return 0
	}
	return int(n)
}
