package consumer

import (
	"cmp"
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/options"
	"github.com/balsa-broker/balsa/queue/rpc"
	"github.com/balsa-broker/balsa/queue/topology"
)

// Leadership is this broker's leadership of a partition of a queue.
type Leadership interface {
	Active() bool
	Context() context.Context
	View(func(*ledger.Ledger))
}

// OffsetConsumer is a consumer of one partition of a queue that this broker leads. It learns the offsets of its messages, so that a share group can send
// their records. It ends with the leadership. Its methods may be called concurrently.
type OffsetConsumer struct {
	c      *queueConsumer
	l      Leadership
	holder ledger.Consumer
	ctx    context.Context // ends with the taker
	end    context.CancelFunc
}

// OffsetDelivery is a message that a Taker holds.
type OffsetDelivery struct {
	Offset int64
	Number uint64 // names it in Settle
	Count  uint32 // 1 is its first delivery
}

// ErrConsumerEnded says that a taker has lost its messages. What it has settled last may count or not.
var ErrConsumerEnded = errors.New("the queue has taken its messages back from the consumer")

// AttachAtLeader attaches a taker that may hold one message. wake is called when Take may return something, and when the taker has ended; it must not
// block. The error is partition.ErrNotLeader, or a *refusal.Error if the queue refuses the consumer.
func (s *Consumers) AttachAtLeader(
	ctx context.Context, l Leadership, key meta.PartitionKey, tag string, wake func(),
) (*OffsetConsumer, error) {
	topic := s.Node.Image().TopicsByID[key.Topic]
	if topic == nil || !l.Active() {
		return nil, partition.ErrNotLeader
	}
	if err := cmp.Or(topology.CheckOwner(topic, ""), options.CheckConsumable(topic, nil)); err != nil {
		return nil, err
	}
	t := &OffsetConsumer{l: l}
	t.ctx, t.end = context.WithCancel(l.Context())
	t.c = &queueConsumer{nacked: nackedIn(topic), o: Consume{Queue: topic.Queue.Name, Tag: tag, Prefetch: 1, Wake: wake, Cancelled: func(error) { t.end() }}}
	if err := s.attach(ctx, t.c, []meta.PartitionKey{key}, false); err != nil {
		t.end()
		if errors.Is(err, rpc.ErrDeleted) {
			err = partition.ErrNotLeader
		}
		return nil, err
	}
	p := t.c.parts[0]
	p.session.mu.Lock()
	t.holder = ledger.Consumer{Session: p.session.idLocked(), ID: p.id}
	p.session.mu.Unlock()
	context.AfterFunc(t.ctx, func() {
		t.detach()
		wake()
	})
	return t, nil
}

// detach detaches the consumer. What it still holds has not failed: the leadership is over, or its user has said what has.
func (t *OffsetConsumer) detach() {
	t.c.mu.Lock()
	t.c.closed = true
	t.c.mu.Unlock()
	p := t.c.parts[0]
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	if p.session.parts[p.id] == p {
		p.releaseBufferLocked()
		p.session.addLocked(ledger.Command{Kind: ledger.Detach, Consumer: p.id, Outcome: ledger.Released})
		delete(p.session.parts, p.id)
		p.session.sendLocked(true)
	}
}

// Close ends the taker. The messages that it has not settled return to the queue, and do not count as failed.
func (t *OffsetConsumer) Close() { t.end() }

// Attached says whether the taker still holds what it has taken. It ends a taker that the ledger has detached.
func (t *OffsetConsumer) Attached() bool {
	attached := false
	t.l.View(func(state *ledger.Ledger) { attached = state.Attached(t.holder) })
	if !attached || !t.l.Active() {
		t.end()
	}
	return t.ctx.Err() == nil
}

// Limit says how many messages the taker may hold: at least one.
func (t *OffsetConsumer) Limit(n int) { t.c.Limit(max(n, 1)) }

// Take returns up to limit messages that the ledger has assigned, in the queue's order.
func (t *OffsetConsumer) Take(limit int) (taken []OffsetDelivery) {
	deliveries := t.c.Take(limit)
	if len(deliveries) == 0 {
		return nil
	}
	p := t.c.parts[0]
	p.session.mu.Lock()
	base, same := p.base, p.session.idLocked() == t.holder.Session
	p.session.mu.Unlock()
	if !same { // the ledger has ended the session, and the numbers are those of the next one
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
	for _, d := range byNumber { // the ledger has taken it back: this only frees its place in the prefetch
		t.c.Settle(Released, d.Number)
	}
	return taken
}

// Settle says what became of messages. Flush waits for the commit.
func (t *OffsetConsumer) Settle(o Outcome, numbers ...uint64) {
	if len(numbers) > 0 {
		t.c.Settle(o, numbers...)
	}
}

// Flush returns nil when all that was settled is committed, and the taker held the messages until then.
func (t *OffsetConsumer) Flush(ctx context.Context) error {
	if err := t.c.Flush(ctx); err != nil {
		return err
	}
	if !t.Attached() {
		return ErrConsumerEnded
	}
	return nil
}
