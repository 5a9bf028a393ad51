package amqp

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// endless takes every message and stores none, and has messages without end.
type endless struct {
	*memoryQueues
	batch []uint64
}

func (e *endless) Dispatch(
	_ string, _ []router.Target, _ *message.Message, c queue.Confirmer, tag uint64,
) (bool, error) {
	if e.batch = append(e.batch, tag); len(e.batch) == 32 {
		c.Confirmed(e.batch, nil)
		e.batch = e.batch[:0]
	}
	return true, nil
}

func (e *endless) Consume(_ context.Context, c queue.Consume) (queue.Consumer, error) {
	k := &endlessConsumer{c: c}
	for range k.messages {
		k.messages[0].Count = 1
	}
	go c.Wake()
	return k, nil
}

type endlessConsumer struct {
	c              queue.Consume
	taken, settled atomic.Int64
	messages       [amqpconn.TakeAtOnce]queue.Delivery
}

func (k *endlessConsumer) Take(limit int) []queue.Delivery {
	n := min(limit, k.c.Prefetch-int(k.taken.Load()-k.settled.Load()))
	for i := range n {
		k.messages[i] = queue.Delivery{Number: uint64(k.taken.Load()) + uint64(i), Count: 1, Message: message.Message{RoutingKey: "q", Body: make([]byte, 100)}}
	}
	k.taken.Add(int64(n))
	return k.messages[:n]
}

func (k *endlessConsumer) Settle(_ queue.Outcome, numbers ...uint64) {
	k.settled.Add(int64(len(numbers)))
	k.c.Wake()
}
func (k *endlessConsumer) Cancel(context.Context) error { return nil }
func (k *endlessConsumer) Limit(int)                    {}
func (k *endlessConsumer) Reclaimed(...uint64) bool     { return false }
func (k *endlessConsumer) Flush(context.Context) error  { return nil }
func (k *endlessConsumer) Close()                       {}

func bench(b *testing.B, guard *auth.Guard) *raw {
	s, err := New(Options{Queues: &endless{memoryQueues: newMemory()}, Guard: guard})
	if err != nil {
		b.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	listen(b, s, l)
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = nc.Close(); _ = s.Close(context.Background()) })
	b.ReportAllocs()
	return connect(b, nc, 0)
}

// BenchmarkPublish has 2,048 messages of 100 bytes under way, which the client writes 32 at a time.
func BenchmarkPublish(b *testing.B) {
	b.Run("without authorizer", func(b *testing.B) { benchPublish(b, nil) })
	b.Run("with rights", func(b *testing.B) {
		var rights authtest.Rights
		rights.Only(b, "write topic q")
		benchPublish(b, rights.Guard(b))
	})
}

func benchPublish(b *testing.B, guard *auth.Guard) {
	r := bench(b, guard)
	r.method(1, &wire.ConfirmSelect{})
	expectRaw[wire.ConfirmSelectOk](r)
	var out []byte
	for range 32 {
		out = wire.AppendContent(wire.AppendPublish(out, 1, "", "q", false), 1, []byte{0x10, 0, 2}, make([]byte, 100), wire.FrameMin)
	}
	confirmed := 0
	for sent := 0; confirmed < b.N; sent += 32 {
		for confirmed < sent+32-2048 {
			confirmed = r.acked()
		}
		r.send(out)
		if sent >= b.N {
			confirmed = r.acked()
		}
	}
}

func (r *raw) acked() int {
	f, err := r.next()
	if err != nil {
		r.t.Fatal(err)
	}
	tag, _, _, err := wire.ReadAck(f.Payload[4:])
	if err != nil {
		r.t.Fatal(err)
	}
	return int(tag)
}

// BenchmarkDeliver has a prefetch of 2,000, and acks 100 messages at a time.
func BenchmarkDeliver(b *testing.B) {
	r := bench(b, nil)
	r.method(1, &wire.BasicQos{PrefetchCount: 2000})
	expectRaw[wire.BasicQosOk](r)
	r.method(1, &wire.BasicConsume{Queue: "q"})
	expectRaw[wire.BasicConsumeOk](r)
	for n := 1; n <= b.N; n++ {
		for range 3 {
			if _, err := r.next(); err != nil {
				b.Fatal(err)
			}
		}
		if n%100 == 0 {
			r.send(wire.AppendAck(nil, 1, uint64(n), true))
		}
	}
}
