// Package messaging has the messages of RocketMQ 5's gRPC service, apache.rocketmq.v2.MessagingService. It does no I/O.
//
// The types have only the fields that Balsa uses. The protobuf library encodes them by their tags, and a test in
// integration/clients/rocketmq compares the tags with RocketMQ's own descriptors. On a stream, each message is a frame:
//
//	compressed (1), length (4), message
package messaging

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

const (
	// PrefixSize is the number of bytes that precede a message in its frame.
	PrefixSize = 5
	// MaxPlain limits a request without the bodies of its messages. Such fields need far more memory when decoded.
	MaxPlain = 256 << 10
	// MaxRequest limits a whole request.
	MaxRequest = 16<<20 + MaxPlain
)

// The errors of Decode wrap one of these.
var (
	ErrMalformed = errors.New("the request is not a valid message of its call")
	ErrTooLarge  = errors.New("the request is too large")
)

// Payload is a pointer to a request or a response.
type Payload = protoadapt.MessageV1

// message makes the struct that embeds it a Payload.
type message struct{}

func (message) Reset()         {}
func (message) String() string { return "" }
func (message) ProtoMessage()  {}

// Append appends a payload as a frame. It fails if a text is not UTF-8.
func Append(dst []byte, p Payload) ([]byte, error) {
	start := len(dst)
	dst, err := proto.MarshalOptions{}.MarshalAppend(append(dst, 0, 0, 0, 0, 0), protoadapt.MessageV2Of(p))
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-PrefixSize))
	return dst, nil
}

// Size validates the prefix of a frame, and returns the size of its message.
func Size(prefix [PrefixSize]byte, limit int) (int, error) {
	size := binary.BigEndian.Uint32(prefix[1:])
	switch {
	case prefix[0] != 0:
		return 0, fmt.Errorf("%w: gRPC's compression is not supported", ErrMalformed)
	case uint64(size) > uint64(limit):
		return 0, fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrTooLarge, size, limit)
	}
	return int(size), nil
}

// Decode fills an empty payload, which then shares no memory with b.
func Decode(b []byte, into Payload) error {
	if _, sends := into.(*SendMessageRequest); sends && len(b) > MaxPlain && len(b)-bodyBytes(b) > MaxPlain {
		return fmt.Errorf("%w: besides its bodies, it may have at most %d bytes", ErrTooLarge, MaxPlain)
	}
	options := proto.UnmarshalOptions{Merge: true, DiscardUnknown: true}
	if options.Unmarshal(b, protoadapt.MessageV2Of(into)) != nil {
		return ErrMalformed
	}
	return nil
}

// bodyBytes returns the size of the bodies in an encoded SendMessageRequest.
func bodyBytes(request []byte) (size int) {
	const messages, body = 1, 4
	eachField(request, messages, func(m []byte) {
		eachField(m, body, func(value []byte) { size += len(value) })
	})
	return size
}

// eachField calls f with the values of a field of bytes, up to the first invalid field.
func eachField(b []byte, wanted protowire.Number, f func([]byte)) {
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return
		}
		if number == wanted && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			value, _ := protowire.ConsumeBytes(b[tag:])
			f(value)
		}
		b = b[size:]
	}
}

// Text returns the name of a resource, which may be nil.
func (r *Resource) Text() string {
	if r == nil {
		return ""
	}
	return r.Name
}
