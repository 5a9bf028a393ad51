package consumer

import (
	"cmp"
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Leadership represents the period in which this broker leads a partition of a queue.
type Leadership interface {
	Active() bool
	Context() context.Context
	View(func(*ledger.Ledger))
}

// OffsetConsumer consumes one partition of a queue that this broker leads. It returns offsets instead of messages, so
// that a share group can send the records straight from the log. The consumer ends when this broker stops leading the
// partition. Its methods may be called concurrently.
type OffsetConsumer struct {
	c      *queueConsumer
	l      Leadership
	holder ledger.Consumer
	ctx    context.Context // ends with the consumer
	end    context.CancelFunc
}

// OffsetDelivery is a message that was delivered to an OffsetConsumer.
type OffsetDelivery struct {
	Offset int64
	Number uint64 // identifies the delivery in Settle
	Count  uint32 // the delivery count, starting at 1
}

// ErrConsumerEnded means that the queue has requeued the messages of an OffsetConsumer. Its most recent outcomes may or
// may not have been committed.
var ErrConsumerEnded = errors.New("the queue has taken its messages back from the consumer")

// AttachAtLeader attaches an OffsetConsumer with a prefetch of 1. wake is called when Take may have deliveries and when
// the consumer ends; it must not block. The error is partition.ErrNotLeader, or a *refusal.Error if the queue refuses
// the consumer.
func (s *Consumers) AttachAtLeader(
	ctx context.Context, l Leadership, key meta.PartitionKey, tag string, wake func(),
) (*OffsetConsumer, error) {
	topic := s.Node.Image().TopicByID(key.Topic)
	if topic == nil || !l.Active() {
		return nil, partition.ErrNotLeader
	}
	if err := cmp.Or(topology.CheckOwner(topic, ""), options.CheckConsumable(topic, nil)); err != nil {
		return nil, err
	}
	t := &OffsetConsumer{l: l}
	t.ctx, t.end = context.WithCancel(l.Context())
	t.c = &queueConsumer{
		retries: hasRetries(topic),
		o: Consume{
			Queue: topic.Queue.Name, Tag: tag, Prefetch: 1, Wake: wake, Cancelled: func(error) { t.end() },
		},
	}
	if err := s.attach(ctx, t.c, []meta.PartitionKey{key}, false); err != nil {
		t.end()
		if errors.Is(err, rpc.ErrDeleted) {
			err = partition.ErrNotLeader
		}
		return nil, err
	}
	p := t.c.parts()[0]
	p.session.mu.Lock()
	t.holder = ledger.Consumer{Session: p.session.idLocked(), ID: p.id}
	p.session.mu.Unlock()
	context.AfterFunc(t.ctx, func() {
		t.detach()
		wake()
	})
	return t, nil
}

// detach detaches the consumer and requeues its messages. They do not count as failed deliveries, because either this
// broker is no longer the leader or the caller has already reported the failures.
func (t *OffsetConsumer) detach() {
	t.c.markClosed()
	t.c.detach(ledger.Released)
}

// Close ends the consumer. Its unsettled messages are requeued and do not count as failed.
func (t *OffsetConsumer) Close() { t.end() }

// Attached reports whether the consumer is still attached to the ledger. If it is not, Attached also ends the consumer.
func (t *OffsetConsumer) Attached() bool {
	attached := false
	t.l.View(func(state *ledger.Ledger) { attached = state.Attached(t.holder) })
	if !attached || !t.l.Active() {
		t.end()
	}
	return t.ctx.Err() == nil
}

// Limit sets the prefetch, which is at least 1.
func (t *OffsetConsumer) Limit(n int) { t.c.Limit(max(n, 1)) }

// Take returns up to limit messages that the ledger has assigned, in the queue's order.
func (t *OffsetConsumer) Take(limit int) (taken []OffsetDelivery) {
	deliveries := t.c.Take(limit)
	if len(deliveries) == 0 {
		return nil
	}
	p := t.c.parts()[0]
	p.session.mu.Lock()
	base, same := p.base, p.session.idLocked() == t.holder.Session
	p.session.mu.Unlock()
	// The ledger has ended the consumer's session, so these delivery numbers belong to the next session.
	if !same {
		t.end()
		return nil
	}
	byNumber := make(map[uint64]*rpc.Delivery, len(deliveries))
	for i := range deliveries {
		byNumber[deliveries[i].Number-base] = &deliveries[i]
	}
	t.l.View(func(state *ledger.Ledger) {
		state.EachUnacked(t.holder, deliveries[0].Number-base-1, func(held ledger.Delivery) bool {
			if d := byNumber[held.Number]; d != nil {
				taken = append(taken, OffsetDelivery{Offset: held.Offset, Number: d.Number, Count: d.Count})
				delete(byNumber, held.Number)
			}
			return len(byNumber) > 0
		})
	})
	for _, d := range byNumber { // the ledger has requeued these messages, so this only frees prefetch slots
		t.c.Settle(Released, d.Number)
	}
	return taken
}

// Settle reports the outcome of deliveries. Flush waits for the commit.
func (t *OffsetConsumer) Settle(o Outcome, numbers ...uint64) {
	if len(numbers) > 0 {
		t.c.Settle(o, numbers...)
	}
}

// Flush waits until all outcomes are committed. It returns ErrConsumerEnded if the consumer was detached in the
// meantime.
func (t *OffsetConsumer) Flush(ctx context.Context) error {
	if err := t.c.Flush(ctx); err != nil {
		return err
	}
	if !t.Attached() {
		return ErrConsumerEnded
	}
	return nil
}
