package wire

import (
	"errors"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// Reader reads the fields of a message.
type Reader = binfields.Reader

// Int32 reads a number that was written as the unsigned varint of its 32 bits.
func Int32(r *Reader) int32 {
	v := r.Uvarint()
	if v > 1<<32-1 {
		r.Fail()
		return 0
	}
	return int32(uint32(v))
}

var ErrMalformed = errors.New("cluster: malformed message")
