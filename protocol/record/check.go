package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

var (
	// ErrShort means that the data ends inside the batch.
	ErrShort = errors.New("record: batch is cut off")
	// ErrCorrupt means that the CRC does not match (CORRUPT_MESSAGE).
	ErrCorrupt = errors.New("record: batch checksum does not match")
	// ErrInvalid means that the batch or one of its records is invalid (INVALID_RECORD).
	ErrInvalid = errors.New("record: invalid batch")
	// ErrMagic means that the batch is not of format v2. It wraps ErrInvalid.
	ErrMagic = fmt.Errorf("%w: not of format v2", ErrInvalid)
	// ErrTooLarge means that the batch, a record or the decompressed payload exceeds a limit (MESSAGE_TOO_LARGE).
	ErrTooLarge = errors.New("record: too large")
	// ErrTimestamp means that a timestamp is outside the range that the topic accepts (INVALID_TIMESTAMP).
	ErrTimestamp = errors.New("record: timestamp out of range")
	// ErrCodec means that the compression codec is unknown or not allowed (UNSUPPORTED_COMPRESSION_TYPE).
	ErrCodec = errors.New("record: compression type is not supported")
)

// Codecs, the lowest three bits of the attributes.
const (
	CodecNone   int8 = 0
	CodecGzip   int8 = 1
	CodecSnappy int8 = 2
	CodecLZ4    int8 = 3
	CodecZstd   int8 = 4
)

// Check verifies the length, magic, record count and CRC of the batch at the start of b, and returns it as a sub-slice
// of b. It does not examine the records: Validate and ForEach do that.
func Check(b []byte) (Batch, error) {
	if len(b) < HeaderSize {
		return nil, ErrShort
	}
	if b[16] != 2 {
		return nil, fmt.Errorf("%w (magic %d)", ErrMagic, int8(b[16]))
	}
	n := int32(binary.BigEndian.Uint32(b[8:]))
	if n < HeaderSize-Overhead || n > math.MaxInt32-Overhead {
		return nil, fmt.Errorf("%w: length %d", ErrInvalid, n)
	}
	if Overhead+int(n) > len(b) {
		return nil, ErrShort
	}
	batch := Batch(b[: Overhead+int(n) : Overhead+int(n)])
	if !batch.CRCValid() {
		return nil, ErrCorrupt
	}
	// A compacted batch may have fewer records than offsets, but never more.
	if last, count := batch.LastOffsetDelta(), batch.Count(); last < 0 || count < 0 || int64(count) > int64(last)+1 {
		return nil, fmt.Errorf("%w: %d records up to offset delta %d", ErrInvalid, count, last)
	}
	return batch, nil
}

// NextOffset is the offset after the batch.
func (b Batch) NextOffset() int64 { return b.LastOffset() + 1 }

// The following setters change bytes that the CRC covers, so call StampCRC afterwards.

func (b Batch) setAttributes(a int16)   { binary.BigEndian.PutUint16(b[21:], uint16(a)) }
func (b Batch) setMaxTimestamp(t int64) { binary.BigEndian.PutUint64(b[35:], uint64(t)) }

// SetMaxTimestamp corrects a max timestamp that the producer set wrongly, and updates the CRC.
func (b Batch) SetMaxTimestamp(t int64) {
	if b.MaxTimestamp() != t {
		b.setMaxTimestamp(t)
		b.StampCRC()
	}
}

// SetLogAppendTime marks the batch as having the log append time t (ms), and updates the CRC.
func (b Batch) SetLogAppendTime(t int64) {
	b.setAttributes(b.Attributes() | 8)
	b.setMaxTimestamp(t)
	b.StampCRC()
}
