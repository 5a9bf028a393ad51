package link

// This file has what the link of a move does differently from a shovel.

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/boolean"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

const (
	// movePrefetch is lower than a shovel's, because all queues of a move are busy at once.
	movePrefetch       = 2000
	moveReconnectDelay = time.Second
	moveConsumerTag    = "balsa-mirror"
	streamOffset       = "x-stream-offset"
)

// movesIn reports whether the link stores its messages with their exchange and routing key.
func (link *spec) movesIn() bool { return link.move != nil && !link.move.back }

// copiesStream reports whether the source is a stream, which only a move can read.
func (link *spec) copiesStream() bool { return link.move != nil && link.move.Stream }

// mayTake reports whether the messages of a queue should move in now. While its consumers are only at the source, they
// would miss every message that moves (rule K7). The argument active says whether the link has a consumer there.
func (r *run) mayTake(ctx context.Context, from *source091, active bool) (bool, error) {
	if r.spec.copiesStream() {
		return true, nil
	}
	q, err := from.describe(ctx)
	if err != nil {
		return false, err
	}

	asking, cancel := context.WithTimeout(ctx, stallTime)
	defer cancel()
	take, failure := int(q.ConsumerCount) <= boolean.Number[int](active), error(nil)
	if !take {
		take, failure = r.s.o.Queues.HasConsumers(asking, r.spec.move.topic)
	}
	r.note(func(o *observed) { o.yielding, o.demandFailure = !take, failure })
	return take, nil
}

// position is how far a stream was copied. Its methods are safe for concurrent use.
type position struct {
	mu     sync.Mutex // guards the fields below
	source string     // the cluster and virtual host that the offset belongs to
	next   int64
}

func (p *position) advance(next int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = next
}

// streamArguments returns the arguments of a consumer that continues the copy of a stream.
func (r *run) streamArguments(from origin) wire.Table {
	p, source := &r.position, from.cluster+" "+from.uri.VHost
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.source != source {
		p.source, p.next = source, r.s.node.Image().Parameters.MovedUpTo(r.spec.move.topic, source)
	}
	return wire.Table{streamOffset: p.next}
}

// savePosition stores how far a stream was copied, if that has changed. After a failure, the next call tries again.
func (r *run) savePosition() {
	r.position.mu.Lock()
	source, next := r.position.source, r.position.next
	r.position.mu.Unlock()
	if next == 0 || next <= r.s.node.Image().Parameters.MovedUpTo(r.spec.move.topic, source) {
		return
	}

	ctx, cancel := context.WithTimeout(r.alive, peerTimeout)
	defer cancel()
	change := meta.MovePosition(r.spec.move.topic, source, next)
	_ = r.s.node.Lease.ChangeEverywhere(ctx, meta.SetParameters{Changes: []meta.Parameter{change}})
}

// offsetOf returns the offset of a stream's delivery, or -1. The broker's own header is the last one of that name.
func offsetOf(d *amqpclient.Delivery) int64 {
	offset := int64(-1)
	p, _ := wire.ScanProperties(d.Properties) // malformed properties have no headers
	fieldtable.Each(p[wire.Headers], func(name, value []byte) bool {
		if string(name) != streamOffset {
			return true
		}
		if n, ok := fieldtable.Integer(fieldtable.DecodeValue(value)); ok {
			offset = n
		}
		return true
	})
	return offset
}
