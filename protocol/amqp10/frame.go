package amqp10

import "encoding/binary"

// Protocol headers. A client sends SASLHeader, authenticates, and then sends Header.
const (
	Header     = "AMQP\x00\x01\x00\x00"
	SASLHeader = "AMQP\x03\x01\x00\x00"
)

const (
	// MinFrameSize is the lowest max-frame-size that a peer may announce.
	MinFrameSize = 512
	// TransferOverhead bounds what AppendTransfer adds to a payload.
	TransferOverhead = 40

	frameHead = 8
	frameAMQP = 0
	frameSASL = 1
)

// Frame is one frame. It shares memory with the input.
//
//	size uint32, offset of the body in units of 4 bytes uint8, type uint8, channel uint16, performative, payload
type Frame struct {
	Channel      uint16
	Performative Descriptor // 0 in an empty frame, which keeps a connection alive
	Fields       Value      // a list
	Payload      []byte     // in a transfer, a message or a part of one
}

// FrameSize returns the size that the frame at the start of b announces, or 0 if the size is incomplete.
func FrameSize(b []byte) int {
	if len(b) < 4 {
		return 0
	}
	return int(min(binary.BigEndian.Uint32(b), 1<<31-1))
}

// ReadFrame returns the first frame in b and its size. The size is 0 if the frame is incomplete. A frame larger than
// maxSize is rejected as soon as its header has arrived.
func ReadFrame(b []byte, maxSize int) (f Frame, size int, err error) {
	if len(b) < frameHead {
		return f, 0, nil
	}
	size, offset := FrameSize(b), 4*int(b[4])
	switch {
	case size > maxSize:
		return f, 0, Errorf(FramingError, "a frame of %d bytes is larger than the max-frame-size of %d", size, maxSize)
	case offset < frameHead || offset > size || b[5] > frameSASL:
		return f, 0, Errorf(FramingError, "a frame has an invalid header")
	case len(b) < size:
		return f, 0, nil
	}
	f.Channel = binary.BigEndian.Uint16(b[6:])
	if offset == size {
		return f, size, nil
	}
	body, payload, err := ReadValue(b[offset:size:size])
	if err != nil {
		return f, 0, err
	}
	f.Performative, f.Fields = body.Descriptor()
	f.Payload = payload
	if f.Performative == 0 || f.Fields.Type() != TypeList || b[5] != frameType(f.Performative) {
		return f, 0, Errorf(DecodeError, "a frame does not begin with a performative")
	}
	return f, size, nil
}

func frameType(d Descriptor) byte {
	if d >= DescribesSASLMechanisms {
		return frameSASL
	}
	return frameAMQP
}

func beginFrame(dst []byte, kind byte, channel uint16) (_ []byte, at int) {
	return append(dst, 0, 0, 0, 0, frameHead/4, kind, byte(channel>>8), byte(channel)), len(dst)
}

func endFrame(dst []byte, at int) []byte {
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at))
	return dst
}

// AppendFrame appends a frame without a payload.
func AppendFrame(dst []byte, channel uint16, performative Described) []byte {
	dst, at := beginFrame(dst, frameType(performative.Descriptor), channel)
	return endFrame(Append(dst, performative), at)
}

// AppendEmptyFrame appends a heartbeat.
func AppendEmptyFrame(dst []byte) []byte { return endFrame(beginFrame(dst, frameAMQP, 0)) }

// AppendTransfer appends a transfer frame. The delivery tag repeats the delivery ID.
func AppendTransfer(dst []byte, channel uint16, t *Transfer, payload []byte) []byte {
	dst, frame := beginFrame(dst, frameAMQP, channel)
	dst, list := beginShort(dst, DescribesTransfer, 6)
	dst = appendUint(appendUint(dst, t.Handle), t.ID)
	dst = binary.BigEndian.AppendUint32(append(dst, codeBinary, 4), t.ID)
	dst = appendBool(appendBool(appendUint(dst, t.Format), t.Settled), t.More)
	return endFrame(append(endShort(dst, list), payload...), frame)
}

// Outcomes without fields.
var (
	Accepted = Value{codeDescribed, codeSmallUlong, byte(DescribesAccepted), codeList0}
	Released = Value{codeDescribed, codeSmallUlong, byte(DescribesReleased), codeList0}
)

// AppendDisposition appends a disposition frame.
func AppendDisposition(dst []byte, channel uint16, d *Disposition) []byte {
	dst, frame := beginFrame(dst, frameAMQP, channel)
	dst, list := beginItems(append(appendDescriptor(dst, DescribesDisposition), codeList|wide))
	dst = appendUint(appendUint(appendBool(dst, d.Receiver), d.First), d.Last)
	dst = append(appendBool(dst, d.Settled), d.State...)
	return endFrame(endItems(dst, list, 4+min(len(d.State), 1)), frame)
}
