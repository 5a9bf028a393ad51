package rpc

import (
	"context"
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// Question is what the leader of a new partition asks an ancestor with OpLineage.
//
//	request: the number of keys (varint), the keys (8 each); then for each ID: the ID (16), its time (varint)
//	answer:  start, next, end (varints), one byte for each key and each ID
//
// The answer to an empty question is confirmed by a majority, and waits for the admission of the stored records.
type Question struct {
	Keys []uint64
	IDs  []TimedID
}

// TimedID is the ID of a message, and the time of its arrival in Unix ms.
type TimedID struct {
	ID ledger.ID
	At int64
}

// Len returns the number of keys and IDs.
func (q *Question) Len() int { return len(q.Keys) + len(q.IDs) }

// Lineage answers a Question.
type Lineage struct {
	Start, Next, End int64 // the offsets of the ancestor's ledger
	// Has says for each key whether a record with it is unsettled, and then for each ID whether it is a duplicate.
	Has []bool
}

// AskLineage makes one attempt to ask an ancestor.
func (s *Client) AskLineage(ctx context.Context, ancestor meta.PartitionKey, q Question) (Lineage, error) {
	b := binary.AppendUvarint(Request(ancestor, OpLineage), uint64(len(q.Keys)))
	for _, key := range q.Keys {
		b = binary.BigEndian.AppendUint64(b, key)
	}
	for _, id := range q.IDs {
		b = binary.AppendVarint(append(b, id.ID[:]...), id.At)
	}
	answer, err := s.Ask(ctx, clusterwire.KindLedger, b, Once)
	if err != nil {
		return Lineage{}, err
	}

	r := binfields.Reader{Rest: answer}
	a := Lineage{Start: r.Varint(), Next: r.Varint(), End: r.Varint(), Has: make([]bool, q.Len())}
	for i := range a.Has {
		a.Has[i] = r.Byte() != 0
	}
	if r.Bad {
		return Lineage{}, clusterwire.ErrMalformed
	}
	return a, nil
}

// ReadQuestion decodes the arguments of OpLineage. The caller checks r.Bad.
func ReadQuestion(r *binfields.Reader) (q Question) {
	for range r.Count(r.Uvarint(), 8) {
		q.Keys = append(q.Keys, r.Uint64())
	}
	for len(r.Rest) > 0 {
		var id TimedID
		copy(id.ID[:], r.Bytes(len(id.ID)))
		id.At = r.Varint()
		q.IDs = append(q.IDs, id)
	}
	return q
}

// Append encodes the answer.
func (a *Lineage) Append(b []byte) []byte {
	for _, offset := range []int64{a.Start, a.Next, a.End} {
		b = binary.AppendVarint(b, offset)
	}
	for _, has := range a.Has {
		b = append(b, boolean.Number[byte](has))
	}
	return b
}
