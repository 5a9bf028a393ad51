// Package rocketmq encodes and decodes RocketMQ's remoting protocol: frames with both header encodings, stored
// messages, batches and JSON bodies. It does no I/O. Numbers are big-endian.
//
//	frame:  length of the rest (4), encoding (1), length of the header (3), header, body
package rocketmq

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

const (
	// MaxFrame limits a frame, including its length. Java's client closes a connection that brings a larger frame.
	MaxFrame = 16 << 20
	// MaxHeader limits a header. It leaves room for MaxProperties bytes that JSON escapes with six bytes each.
	MaxHeader = 256 << 10
	// MaxFields limits the number of fields in a header.
	MaxFields = 128
	// PrefixSize is the number of bytes that precede the header.
	PrefixSize = 8
)

// The errors of all decoders wrap one of these.
var (
	ErrMalformed = errors.New("malformed RocketMQ data")
	ErrTooLarge  = errors.New("too large")
)

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Encoding is the encoding of a header.
type Encoding byte

const (
	EncodingJSON   Encoding = 0
	EncodingBinary Encoding = 1
)

// FrameSize validates the first PrefixSize bytes of a frame, and returns the size of the whole frame. A frame with
// impossible lengths is therefore refused before any memory is reserved for it.
func FrameSize(prefix []byte) (int, error) {
	if len(prefix) < PrefixSize {
		return 0, malformed("a frame of %d bytes", len(prefix))
	}
	size := 4 + int64(binary.BigEndian.Uint32(prefix))
	switch header := headerSize(prefix); {
	case size > MaxFrame:
		return 0, fmt.Errorf("%w: the frame has %d bytes, and the limit is %d", ErrTooLarge, size, MaxFrame)
	case Encoding(prefix[4]) > EncodingBinary:
		return 0, malformed("the header has the unknown encoding %d", prefix[4])
	case header > MaxHeader:
		return 0, fmt.Errorf("%w: the header has %d bytes, and the limit is %d", ErrTooLarge, header, MaxHeader)
	case int64(PrefixSize+header) > size:
		return 0, malformed("a frame of %d bytes has a header of %d bytes", size, header)
	}
	return int(size), nil
}

func headerSize(prefix []byte) int { return int(binary.BigEndian.Uint32(prefix[4:]) & 0xffffff) }

// Decode replaces c with the command in a whole frame, and reuses the capacity of c.Fields. The fields and the body
// alias the frame. Decode unescapes JSON strings in place, so a frame can be decoded only once.
func (c *Command) Decode(frame []byte) error {
	size, err := FrameSize(frame)
	if err != nil {
		return err
	}
	if size != len(frame) {
		return malformed("a frame of %d bytes claims to have %d", len(frame), size)
	}
	end := PrefixSize + headerSize(frame)
	*c = Command{Encoding: Encoding(frame[4]), Fields: c.Fields[:0], Body: frame[end:]}
	if c.Encoding == EncodingBinary {
		return c.decodeBinary(frame[PrefixSize:end:end])
	}
	return c.decodeJSON(frame[PrefixSize:end:end])
}

// HeadSize returns the size of a frame without its body. FrameSize must have accepted the prefix.
func HeadSize(prefix []byte) int { return PrefixSize + headerSize(prefix) }

// DecodeHead is like Decode for a frame whose body has not arrived yet. It leaves the bytes unchanged.
func (c *Command) DecodeHead(head []byte) error {
	if len(head) < PrefixSize {
		return malformed("a frame of %d bytes", len(head))
	}
	frame := bytes.Clone(head)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return c.Decode(frame)
}

// Append appends the command as a frame.
func (c *Command) Append(dst []byte) []byte {
	w := c.Begin(dst)
	return append(w.End(len(c.Body)), c.Body...)
}
