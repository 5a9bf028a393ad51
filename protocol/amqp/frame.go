// Package amqp encodes and decodes AMQP 0-9-1 frames, methods and message properties. It does no I/O.
//
// Append functions append to a slice. Read functions read from the start of a slice, and their errors are *Error.
package amqp

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Preamble is the protocol header, which a client sends first.
const Preamble = "AMQP\x00\x00\x09\x01"

// Kinds of frames.
const (
	FrameMethod    = 1
	FrameHeader    = 2
	FrameBody      = 3
	FrameHeartbeat = 8
)

const (
	// FrameOverhead is the size of a frame's header and end marker. A connection's frame-max includes it.
	FrameOverhead = frameHead + 1
	// FrameMin is the lowest frame-max that a peer may ask for.
	FrameMin = 4096

	frameHead = 7
	frameEnd  = 0xCE
)

// Frame is one frame. Its payload aliases the slice from which it was read.
//
//	kind uint8, channel uint16, size uint32, payload, 0xCE
type Frame struct {
	Kind    byte
	Channel uint16
	Payload []byte
}

// FrameSize returns the size that the frame at the start of b announces, or 0 if its header is incomplete.
func FrameSize(b []byte) int {
	if len(b) < FrameOverhead-1 {
		return 0
	}
	return int(binary.BigEndian.Uint32(b[3:])) + FrameOverhead
}

// ReadFrame returns the first frame in b and its total size. The size is 0 if the frame is incomplete. A frame larger
// than maxSize is rejected as soon as its length has arrived.
func ReadFrame(b []byte, maxSize int) (f Frame, size int, err error) {
	if len(b) < frameHead {
		return f, 0, nil
	}
	f.Kind, f.Channel = b[0], binary.BigEndian.Uint16(b[1:])
	length := uint64(binary.BigEndian.Uint32(b[3:]))
	if f.Kind != FrameMethod && f.Kind != FrameHeader && f.Kind != FrameBody && f.Kind != FrameHeartbeat {
		return f, 0, Errorf(FrameError, "unknown frame type %d", f.Kind)
	}
	if length+FrameOverhead > uint64(maxSize) {
		return f, 0, Errorf(FrameError, "a frame of %d bytes is larger than the frame-max of %d", length+FrameOverhead, maxSize)
	}
	size = int(length) + FrameOverhead
	if len(b) < size {
		return f, 0, nil
	}
	if b[size-1] != frameEnd {
		return f, 0, Errorf(FrameError, "a frame ends with %#x instead of %#x", b[size-1], frameEnd)
	}
	f.Payload = b[frameHead : size-1 : size-1]
	return f, size, nil
}

// beginFrame appends a frame header. endFrame fills in the size once the payload has been appended.
func beginFrame(dst []byte, kind byte, channel uint16) []byte {
	return append(dst, kind, byte(channel>>8), byte(channel), 0, 0, 0, 0)
}

func endFrame(dst []byte, at int) []byte {
	binary.BigEndian.PutUint32(dst[at+3:], uint32(len(dst)-at-frameHead))
	return append(dst, frameEnd)
}

// AppendHeartbeat appends a heartbeat.
func AppendHeartbeat(dst []byte) []byte {
	return append(dst, FrameHeartbeat, 0, 0, 0, 0, 0, 0, frameEnd)
}

// AppendContent appends the content that follows basic.publish, basic.return, basic.deliver and basic.get-ok: a header
// frame, then body frames of at most frameMax bytes. An empty body has no body frame. The argument properties is a
// property list as ReadHeader returns it, or nil.
func AppendContent(dst []byte, channel uint16, properties, body []byte, frameMax int) []byte {
	at := len(dst)
	dst = append(beginFrame(dst, FrameHeader, channel), 0, classBasic, 0, 0)
	dst = binary.BigEndian.AppendUint64(dst, uint64(len(body)))
	if len(properties) == 0 {
		dst = append(dst, 0, 0)
	}
	dst = endFrame(append(dst, properties...), at)
	if len(body) > frameMax { // growing frame by frame would allocate five times the body
		dst = slices.Grow(dst, len(body)+(len(body)/(frameMax-FrameOverhead)+1)*FrameOverhead)
	}
	for len(body) > 0 {
		n := min(len(body), frameMax-FrameOverhead)
		at = len(dst)
		dst = endFrame(append(beginFrame(dst, FrameBody, channel), body[:n]...), at)
		body = body[n:]
	}
	return dst
}

// ReadHeader reads the payload of a content header frame. The properties alias the payload and are not validated; see
// ScanProperties.
//
//	class uint16, weight uint16, size of the body uint64, properties
func ReadHeader(payload []byte) (bodySize uint64, properties []byte, err error) {
	if len(payload) < 14 {
		return 0, nil, Errorf(SyntaxError, "a content header of %d bytes is too short", len(payload))
	}
	if class := binary.BigEndian.Uint16(payload); class != classBasic {
		return 0, nil, Errorf(UnexpectedFrame, "expected a content header for class %d, got one for class %d", classBasic, class)
	}
	return binary.BigEndian.Uint64(payload[4:]), payload[12:], nil
}

// Error is a protocol error with its AMQP reply code. The text is sent to the peer, and need not begin with the name of
// the code.
type Error struct {
	Code uint16
	Text string
}

func (e *Error) Error() string { return e.Text }

// Errorf makes an Error.
func Errorf(code uint16, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}
