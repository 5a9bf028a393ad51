package rpc

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
)

// Reread asks for the messages of unacknowledged deliveries that a gateway has received and freed. It changes nothing
// on the leader.
//
//	request: topic (16), partition (4), OpReread (1), the fields below (varints)
//	answer:  the last delivery number that the answer covers (varint), then Message items in order
type Reread struct {
	Session, Consumer uint64
	First, Last       uint64 // delivery numbers
	MaxBytes          uint64 // the answer ends with the message that reaches this size
}

// Append returns the request for a partition.
func (r Reread) Append(key meta.PartitionKey) []byte {
	b := Request(key, OpReread)
	for _, n := range []uint64{r.Session, r.Consumer, r.First, r.Last, r.MaxBytes} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// ReadReread reads the fields of a request.
func ReadReread(r *binfields.Reader) (Reread, error) {
	request := Reread{
		Session: r.Uvarint(), Consumer: r.Uvarint(), First: r.Uvarint(), Last: r.Uvarint(), MaxBytes: r.Uvarint(),
	}
	if r.Bad || request.First == 0 {
		return request, clusterwire.ErrMalformed
	}
	return request, nil
}

// ReadRereadAnswer reads an answer. The messages share memory with it.
func ReadRereadAnswer(answer []byte) (last uint64, list []Delivery, err error) {
	r := binfields.Reader{Rest: answer}
	last = r.Uvarint()
	if r.Bad {
		return 0, nil, clusterwire.ErrMalformed
	}
	list, err = ReadDeliveries(&r)
	return last, list, err
}
