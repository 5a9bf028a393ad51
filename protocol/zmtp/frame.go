// Package zmtp is the codec of ZeroMQ's wire protocol, ZMTP 3.0 and 3.1, with the mechanisms NULL, PLAIN and CURVE.
//
// After the greeting, a connection carries frames:
//
//	flags   1 byte: 1 more frames follow, 2 long size, 4 command
//	size    1 byte, or 8 bytes in big-endian order
//	body    for a command: the length of its name (1 byte), the name, and its data
package zmtp

import (
	"encoding/binary"
	"math"
)

const (
	flagMore    = 1
	flagLong    = 2
	flagCommand = 4
)

// Message is a sequence of frames.
type Message struct {
	Data  []byte // the bodies of all frames, one after another
	Sizes []int
}

// Split returns the first n frames and the rest.
func (m Message) Split(n int) (head, rest Message) {
	at := 0
	for _, size := range m.Sizes[:n] {
		at += size
	}
	return Message{m.Data[:at], m.Sizes[:n]}, Message{m.Data[at:], m.Sizes[n:]}
}

// Envelope splits a request or reply after its first empty frame. The last frame always belongs to the body.
func (m Message) Envelope() (envelope, body Message) {
	for i := range len(m.Sizes) - 1 {
		if m.Sizes[i] == 0 {
			return m.Split(i + 1)
		}
	}
	return Message{}, m
}

// Append appends the encoded frames. If more is set, the caller must append further frames of the same message.
func (m Message) Append(dst []byte, more bool) []byte {
	for i, size := range m.Sizes {
		dst = AppendFrame(dst, m.Data[:size], more || i < len(m.Sizes)-1)
		m.Data = m.Data[size:]
	}
	return dst
}

// IsEnvelope reports whether b consists of short frames that each announce a further frame.
func IsEnvelope(b []byte) bool {
	for len(b) >= 2 && b[0] == flagMore && len(b) >= 2+int(b[1]) {
		b = b[2+int(b[1]):]
	}
	return len(b) == 0
}

// AppendFrame appends one frame of a message.
func AppendFrame(dst, body []byte, more bool) []byte {
	var flags byte
	if more {
		flags = flagMore
	}
	return append(appendHeader(dst, flags, len(body)), body...)
}

func appendHeader(dst []byte, flags byte, size int) []byte {
	if size > math.MaxUint8 {
		return binary.BigEndian.AppendUint64(append(dst, flags|flagLong), uint64(size))
	}
	return append(dst, flags, byte(size))
}
