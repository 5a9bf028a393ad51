package reader

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A request of the kind KindRocketMQRead starts with the topic's ID (16), the partition (4) and one of these operations
// (1). Except for opRead, one varint follows, and the response is a row of varints.
const (
	opRead = iota
	opRange
	opBounds
	opOffsetAt
)

// Flags of opRead.
const (
	flagSQL     = 1
	flagHostV6  = 2
	flagOnlyDue = 4 // older leaders ignore it
)

// encode returns the request for the leader. The numbers are varints, and a text is preceded by its length.
//
//	flags (1), offset, messages, bytes, wait in ms, host, topic, filter expression
func (q *Request) encode() []byte {
	flags := byte(0)
	if q.Filter.SQL {
		flags |= flagSQL
	}
	if wire.IsV6(q.Host) {
		flags |= flagHostV6
	}
	if q.OnlyDue {
		flags |= flagOnlyDue
	}
	b := make([]byte, 0, 80+len(q.Topic)+len(q.Filter.Expression))
	b = append(rpc.AppendKey(b, q.Key), opRead, flags)
	waitMillis := (q.Wait + time.Millisecond - 1).Milliseconds()
	for _, n := range [...]int64{q.Offset, int64(q.MaxMessages), int64(q.MaxBytes), waitMillis} {
		b = binary.AppendVarint(b, n)
	}
	b = wire.AppendHost(b, q.Host)
	for _, text := range [...]string{q.Topic, q.Filter.Expression} {
		b = append(binary.AppendVarint(b, int64(len(text))), text...)
	}
	return b
}

func (q *Request) decode(r *binfields.Reader) {
	flags := r.Byte()
	q.OnlyDue = flags&flagOnlyDue != 0
	q.Offset = r.Varint()
	q.MaxMessages, q.MaxBytes = int(r.Varint()), int(r.Varint())
	q.Wait = time.Duration(r.Varint()) * time.Millisecond
	q.Host = wire.ReadHost(r, flags&flagHostV6 != 0)
	q.Topic = string(r.Bytes(int(r.Varint())))
	q.Filter = Filter{SQL: flags&flagSQL != 0, Expression: string(r.Bytes(int(r.Varint())))}
}

// resultSize is the size of what follows the messages in the response to opRead:
//
//	messages, next (8), start (8), end (8), count (4), status (1)
const resultSize = 29

func (res *Result) encode() []byte {
	b := res.Body
	for _, n := range [...]int64{res.Next, res.Start, res.End} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return append(binary.BigEndian.AppendUint32(b, uint32(res.Count)), byte(res.Status))
}

func decodeResult(b []byte) (Result, error) {
	if len(b) < resultSize {
		return Result{}, clusterwire.ErrMalformed
	}
	r := binfields.Reader{Rest: b[len(b)-resultSize:]}
	return Result{
		Body: b[:len(b)-resultSize], Next: r.Int64(), Start: r.Int64(), End: r.Int64(), Count: int(r.Uint32()),
		Status: Status(r.Byte()),
	}, nil
}

// scratch pools the buffers in which responses grow.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// serve answers a gateway's request on the leader.
func (r *Reader) serve(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	key, rest, err := rpc.ReadKey(payload)
	if err != nil {
		return nil, err
	}
	in := binfields.Reader{Rest: rest}
	if op := in.Byte(); op != opRead {
		return r.serveQuery(ctx, key, op, &in)
	}
	q := Request{Key: key}
	if q.decode(&in); in.Bad {
		return nil, clusterwire.ErrMalformed
	}
	if res, ok := r.readUnwritten(&q); ok {
		if q.Wait > 0 {
			r.waker.Want(key, from, res.Changed, q.Wait)
		}
		return res.encode(), nil
	}

	p, err := r.leader(key)
	if err != nil {
		return nil, err
	}
	pool := &r.node.Memory().Answers
	if err := pool.Acquire(ctx, memory.ReadEstimate); err != nil {
		return nil, err
	}
	defer pool.Release(memory.ReadEstimate)
	buf := scratch.Get().(*[]byte)
	defer scratch.Put(buf)
	res, err := r.readAsLeader(ctx, p, &q, (*buf)[:0])
	if err != nil {
		return nil, err
	}
	if res.Status == NoNews && q.Wait > 0 {
		r.waker.Want(key, from, res.Changed, q.Wait)
	}
	answer := res.encode()
	if cap(answer) > 2*pooledBytes {
		return answer, nil
	}
	if cap(answer) > cap(*buf) {
		*buf = answer
	}
	return bytes.Clone(answer), nil
}

func (r *Reader) serveQuery(
	ctx context.Context, key meta.PartitionKey, op byte, in *binfields.Reader,
) (answer []byte, err error) {
	argument := in.Varint()
	if in.Bad {
		return nil, clusterwire.ErrMalformed
	}
	numbers, err := r.answerQuery(ctx, key, op, argument)
	for _, n := range numbers {
		answer = binary.AppendVarint(answer, n)
	}
	return answer, err
}
