package pop

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A call of the kind KindPop starts with the topic's ID (16), the partition (4), the operation (1) and the group.
// Numbers are varints, and a text is preceded by its length. The answer ends with a refusal.Kind (2). Unless that is 0,
// the text of the refusal precedes it.
//
//	take:    flags (1), messages, bytes, invisible ms, ns since its start, holder (8), host,
//	         topic, filter expression
//	  answer:  messages, stamps (4 each), their count (4), idle ms (4)
//	settle:  outcome (1), invisible ms, count; for each receipt: offset, stamp
//	  answer:  for each receipt: 1 if it was valid, or 0
const (
	opTake = iota
	opSettle
)

// Flags of opTake.
const (
	flagSQL = 1 << iota
	flagHostV6
	flagOnlyDue
	flagOrdered
)

func method[Q, A any](name string) calls.Method[Q, A] {
	return calls.Method[Q, A]{Kind: clusterwire.KindPopState, Name: name}
}

func (q *Request) append(b []byte) []byte {
	flags := byte(0)
	for flag, set := range [...]bool{q.Filter.SQL, wire.IsV6(q.Host), q.OnlyDue, q.Ordered} {
		if set {
			flags |= 1 << flag
		}
	}
	b = append(appendString(append(b, opTake), q.Group), flags)
	for _, n := range [...]int64{int64(q.MaxMessages), int64(q.MaxBytes), q.Invisible.Milliseconds()} {
		b = binary.AppendVarint(b, n)
	}
	b = binary.AppendVarint(b, int64(time.Since(q.Started)))
	b = wire.AppendHost(binary.BigEndian.AppendUint64(b, uint64(q.Holder)), q.Host)
	return appendString(appendString(b, q.Topic), q.Filter.Expression)
}

func readRequest(r *binfields.Reader) *Request {
	flags := r.Byte()
	q := &Request{OnlyDue: flags&flagOnlyDue != 0, Ordered: flags&flagOrdered != 0}
	q.MaxMessages, q.MaxBytes = int(r.Varint()), int(r.Varint())
	q.Invisible = time.Duration(r.Varint()) * time.Millisecond
	q.Started = time.Now().Add(-time.Duration(r.Varint()))
	q.Holder = HolderID(r.Uint64())
	q.Host = wire.ReadHost(r, flags&flagHostV6 != 0)
	q.Topic = readString(r)
	q.Filter.SQL, q.Filter.Expression = flags&flagSQL != 0, readString(r)
	return q
}

func (t *taken) encode() []byte {
	b := t.body
	for _, stamp := range t.stamps {
		b = binary.BigEndian.AppendUint32(b, uint32(stamp))
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(t.stamps)))
	return binary.BigEndian.AppendUint32(b, uint32(t.idle.Milliseconds()))
}

func decodeTaken(b []byte) (t taken, _ error) {
	const tail = 8
	if len(b) < tail {
		return t, clusterwire.ErrMalformed
	}
	r := binfields.Reader{Rest: b[len(b)-tail:]}
	count := int(r.Uint32())
	t.idle = time.Duration(r.Uint32()) * time.Millisecond
	size := len(b) - tail - 4*count
	if size < 0 {
		return t, clusterwire.ErrMalformed
	}

	t.body, r.Rest = b[:size], b[size:]
	for range count {
		t.stamps = append(t.stamps, Stamp(r.Uint32()))
	}
	return t, nil
}

func (x *Settlement) encode() []byte {
	b := append(appendString(rpc.Request(x.Key, opSettle), x.Group), byte(x.Outcome))
	b = binary.AppendUvarint(binary.AppendVarint(b, x.Invisible.Milliseconds()), uint64(len(x.Receipts)))
	for _, r := range x.Receipts {
		b = binary.AppendVarint(binary.AppendVarint(b, r.Offset), int64(r.Stamp))
	}
	return b
}

func readSettlement(r *binfields.Reader) *Settlement {
	x := &Settlement{Outcome: Outcome(r.Byte()), Invisible: time.Duration(r.Varint()) * time.Millisecond}
	for range r.Count(r.Uvarint(), 2) {
		x.Receipts = append(x.Receipts, Receipt{r.Varint(), Stamp(r.Varint())})
	}
	if x.Outcome >= outcomes {
		r.Fail()
	}
	return x
}

// call makes one attempt to ask a leader. An error of the type *refusal.Error is permanent.
func (s *Service) call(ctx context.Context, node int32, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	answer, err := s.o.Node.Call(ctx, node, clusterwire.KindPop, request)
	if err != nil {
		return nil, err
	}
	if len(answer) < 2 {
		return nil, clusterwire.ErrMalformed
	}

	answer, kind := answer[:len(answer)-2], refusal.Kind(binary.BigEndian.Uint16(answer[len(answer)-2:]))
	if kind != 0 {
		return nil, refusal.Errorf(kind, "%s", answer)
	}
	return answer, nil
}

// serve answers a gateway's call on the leader.
func (s *Service) serve(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	answer, err := s.answer(ctx, from, payload)
	if e, ok := errors.AsType[*refusal.Error](err); ok && (e.Kind == refusal.Forbidden || e.Kind == refusal.TooLarge) {
		return binary.BigEndian.AppendUint16([]byte(e.Error()), uint16(e.Kind)), nil
	}
	if err != nil {
		return nil, errors.New(err.Error()) // No other refusal is permanent.
	}
	return append(answer, 0, 0), nil
}

func (s *Service) answer(ctx context.Context, from int32, payload []byte) (answer []byte, _ error) {
	// Find the group.
	key, rest, err := rpc.ReadKey(payload)
	if err != nil {
		return nil, err
	}
	l, err := s.leader(key)
	if err != nil {
		return nil, err
	}
	r := &binfields.Reader{Rest: rest}
	op := r.Byte()
	p, err := l.enter(readString(r))
	if err != nil {
		return nil, err
	}
	defer l.leave(p)

	if op == opTake {
		return s.answerTake(ctx, p, from, r)
	}
	x := readSettlement(r)
	if r.Bad || op != opSettle {
		return nil, clusterwire.ErrMalformed
	}
	valid, err := p.settle(ctx, x)
	answer = make([]byte, len(valid), len(valid)+2)
	for i := range valid {
		if valid[i] {
			answer[i] = 1
		}
	}
	return answer, err
}

func (s *Service) answerTake(ctx context.Context, p *progress, from int32, r *binfields.Reader) ([]byte, error) {
	q := readRequest(r)
	if r.Bad {
		return nil, clusterwire.ErrMalformed
	}

	// A gateway on this broker has reserved the memory itself.
	if from != s.o.Node.Self() {
		pool := &s.o.Node.Memory().Answers
		if err := pool.Acquire(ctx, memory.ReadEstimate); err != nil {
			return nil, err
		}
		defer pool.Release(memory.ReadEstimate)
	}
	t, err := p.take(ctx, q, from)
	return t.encode(), err
}
