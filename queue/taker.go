package queue

import (
	"cmp"
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// Taker is a consumer of one partition of a queue that this broker leads. It learns the offsets of its messages, so that a share group can send
// their records. It ends with the leadership. Its methods may be called concurrently.
type Taker struct {
	c      *member
	l      *lead
	holder ledger.Consumer
	ctx    context.Context // ends with the taker
	end    context.CancelFunc
}

// Taken is a message that a Taker holds.
type Taken struct {
	Offset int64
	Number uint64 // names it in Settle
	Count  uint32 // 1 is its first delivery
}

// ErrTakerEnded says that a taker has lost its messages. What it has settled last may count or not.
var ErrTakerEnded = errors.New("the queue has taken its messages back from the consumer")

// NewTaker attaches a taker that may hold one message. wake is called when Take may return something, and when the taker has ended; it must not
// block. The error is partition.ErrNotLeader, or a *refusal.Error if the queue refuses the consumer.
func (s *Service) NewTaker(ctx context.Context, key meta.PartitionKey, tag string, wake func()) (*Taker, error) {
	l, topic := s.leadOf(key), s.node.Image().TopicsByID[key.Topic]
	if l == nil || topic == nil || !l.leads() {
		return nil, partition.ErrNotLeader
	}
	if err := cmp.Or(mayUse(topic, ""), consumable(topic, nil)); err != nil {
		return nil, err
	}
	t := &Taker{l: l}
	t.ctx, t.end = context.WithCancel(l.ctx)
	t.c = &member{nacked: nackedIn(topic), o: Consume{Queue: topic.Queue.Name, Tag: tag, Prefetch: 1, Wake: wake, Cancelled: func(error) { t.end() }}}
	if err := s.attach(ctx, t.c, []meta.PartitionKey{key}, false); err != nil {
		t.end()
		if errors.Is(err, errDeleted) {
			err = partition.ErrNotLeader
		}
		return nil, err
	}
	p := t.c.parts[0]
	p.x.mu.Lock()
	t.holder = ledger.Consumer{Session: p.x.idLocked(), ID: p.id}
	p.x.mu.Unlock()
	context.AfterFunc(t.ctx, func() {
		t.giveBack()
		wake()
	})
	return t, nil
}

// giveBack detaches the consumer. What it still holds has not failed: the leadership is over, or its user has said what has.
func (t *Taker) giveBack() {
	t.c.mu.Lock()
	t.c.over = true
	t.c.mu.Unlock()
	p := t.c.parts[0]
	p.x.mu.Lock()
	defer p.x.mu.Unlock()
	if p.x.parts[p.id] == p {
		p.returnLocked()
		p.x.addLocked(ledger.Command{Kind: ledger.Detach, Consumer: p.id, Outcome: ledger.Released})
		delete(p.x.parts, p.id)
		p.x.sendLocked(true)
	}
}

// Close ends the taker. The messages that it has not settled return to the queue, and do not count as failed.
func (t *Taker) Close() { t.end() }

// Lives says whether the taker still holds what it has taken. It ends a taker that the ledger has detached.
func (t *Taker) Lives() bool {
	attached := false
	t.l.view(func(book *ledger.Ledger) { attached = book.Attached(t.holder) })
	if !attached || !t.l.leads() {
		t.end()
	}
	return t.ctx.Err() == nil
}

// Limit says how many messages the taker may hold: at least one.
func (t *Taker) Limit(n int) { t.c.Limit(max(n, 1)) }

// Take returns up to limit messages that the ledger has assigned, in the queue's order.
func (t *Taker) Take(limit int) (taken []Taken) {
	deliveries := t.c.Take(limit)
	if len(deliveries) == 0 {
		return nil
	}
	p := t.c.parts[0]
	p.x.mu.Lock()
	base, same := p.base, p.x.idLocked() == t.holder.Session
	p.x.mu.Unlock()
	if !same { // the ledger has ended the session, and the numbers are those of the next one
		t.end()
		return nil
	}
	byNumber := make(map[uint64]*Delivery, len(deliveries))
	for i := range deliveries {
		byNumber[deliveries[i].Number-base] = &deliveries[i]
	}
	t.l.view(func(book *ledger.Ledger) {
		book.EachUnacked(t.holder, deliveries[0].Number-base-1, func(held ledger.Delivery) bool {
			if d := byNumber[held.Number]; d != nil {
				taken = append(taken, Taken{Offset: held.Offset, Number: d.Number, Count: d.Count})
				delete(byNumber, held.Number)
			}
			return len(byNumber) > 0
		})
	})
	for _, d := range byNumber { // the ledger has taken it back: this only frees its place in the prefetch
		t.c.Settle(Returned, d.Number)
	}
	return taken
}

// Settle says what became of messages. Flush waits for the commit.
func (t *Taker) Settle(o Outcome, numbers ...uint64) {
	if len(numbers) > 0 {
		t.c.Settle(o, numbers...)
	}
}

// Flush returns nil when all that was settled is committed, and the taker held the messages until then.
func (t *Taker) Flush(ctx context.Context) error {
	if err := t.c.Flush(ctx); err != nil {
		return err
	}
	if !t.Lives() {
		return ErrTakerEnded
	}
	return nil
}

// Backlog returns the lowest offset that is not settled in a partition of a queue that this broker leads, and how many messages are not.
func (s *Service) Backlog(key meta.PartitionKey) (start, messages int64, ok bool) {
	l := s.leadOf(key)
	if l == nil {
		return 0, 0, false
	}
	l.view(func(book *ledger.Ledger) {
		start, messages = book.Start(), book.Ready()+book.Unacked()+book.Delayed()+book.Blocked()
	})
	return start, messages, true
}
