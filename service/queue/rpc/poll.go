package rpc

import (
	"encoding/binary"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
)

// MaxPolls is how many polls of a feed may be in flight.
const MaxPolls = 4

// Poll asks a leader for deliveries. It is encoded as incarnation (8), feed (8), and number, window and answer size
// (varints).
type Poll struct {
	Incarnation, Feed, Number uint64

	Window      int // the bytes that may be buffered for one consumer
	AnswerBytes int // the size from which the answer should get no more messages
}

// Encode returns the request.
func (p Poll) Encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, p.Incarnation)
	b = binary.BigEndian.AppendUint64(b, p.Feed)
	b = binary.AppendUvarint(b, p.Number)
	b = binary.AppendUvarint(b, uint64(p.Window))
	return binary.AppendUvarint(b, uint64(p.AnswerBytes))
}

// ReadPoll decodes a request.
func ReadPoll(request []byte) (Poll, error) {
	if len(request) < 16 {
		return Poll{}, clusterwire.ErrMalformed
	}
	r := binfields.Reader{Rest: request[16:]}
	p := Poll{
		Incarnation: binary.BigEndian.Uint64(request), Feed: binary.BigEndian.Uint64(request[8:]), Number: r.Uvarint(),
		Window: int(min(r.Uvarint(), MaxWindowBytes)), AnswerBytes: int(min(r.Uvarint(), MaxAnswerBytes)),
	}
	if r.Bad {
		return Poll{}, clusterwire.ErrMalformed
	}
	return p, nil
}
