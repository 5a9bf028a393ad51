package consumer

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/options"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/rpc"
	"github.com/balsa-broker/balsa/queue/topology"
)

// Consume asks for a consumer.
type Consume struct {
	VHost, Queue string
	Tag          string // the consumer's name, for lists
	Owner        string // the connection, which may consume from its own exclusive queues
	Prefetch     int    // how many messages it may hold; 0: no limit, which counts as 2,000 in a quorum queue
	NoAck        bool
	Exclusive    bool
	Arguments    fieldtable.Table
	Wake         func()      // is called when Take may return something. It must not block
	Cancelled    func(error) // is called once if the queue is deleted, or the server ends the consumer
}

// ZeroWindow is a prefetch with which a consumer stays attached, but Take returns nothing. A prefetch of 0 means no
// limit. The smallest prefetch of a ledger is 1, so each partition of a queue still reserves one message for it.
const ZeroWindow = -1

// Consumer gets messages of one queue or stream. Its methods may be called concurrently.
type Consumer interface {
	// Take returns up to limit deliveries that may be written to the client now, in their order. The messages are the caller's, and must
	// not be changed.
	Take(limit int) []rpc.Delivery
	// Settle says what became of deliveries. It does not wait: the outcome is kept until it is committed.
	Settle(o Outcome, numbers ...uint64)
	// Cancel ends new deliveries (basic.cancel). The consumer settles what its client has; what the client did not get goes back.
	Cancel(ctx context.Context) error
	// Close ends the consumer with its channel. What its client has not settled returns to the queue, as failed.
	Close()
	// Limit changes how many messages the consumer may hold. 0 is no limit.
	Limit(prefetch int)
	// Flush waits until all that was settled is committed, also after Close. Then everybody sees what has returned to the queue.
	Flush(ctx context.Context) error
	// Reclaimed reports whether the queue has requeued any of these deliveries because it lost contact with this broker. If it
	// returns false after Settle and Flush, the outcomes are stored.
	Reclaimed(numbers ...uint64) bool
}

// Outcome is what a consumer says of a delivery. The zero value requeues the message, so an outcome that was never set loses nothing.
type Outcome uint8

const (
	Released Outcome = iota // ready again, at its old place; not counted as failed (recover, a consumer that took too long)
	Acked                   // acknowledged: never delivered again
	Modified                // the same, and counts for the delivery limit (reject with requeue, connection lost)
	Rejected                // to the dead letters, or dropped (reject and nack without requeue)
	Nacked                  // nack with requeue: Failed in a queue with x-retries, otherwise Returned
)

// Consume adds a consumer to a queue, and returns when the queue has accepted it.
func (s *Consumers) Consume(ctx context.Context, o Consume) (Consumer, error) {
	if o.Queue == message.ReplyTo {
		return s.openMailbox(o)
	}
	t, err := topology.Lookup(s.Node.Image(), o.VHost, o.Queue, o.Owner)
	if err != nil {
		return nil, err
	}
	if !t.HasLedger() {
		return s.consumeStream(ctx, o, t)
	}
	parsed, err := options.ForQueueConsumer(s.Node.Image(), t, o.Arguments)
	if err != nil {
		return nil, err
	}
	c := &queueConsumer{o: o, priority: parsed.Priority, nacked: nackedIn(t), autoDelete: t.Queue.AutoDelete}
	c.grows = !o.NoAck && t.Queue.Type() == "classic"
	if o.Exclusive && options.FlagsOf(t.Queue.Arguments).SingleActive {
		return nil, refusal.Errorf(refusal.Forbidden, "queue '%s' has a single active consumer, so it takes no exclusive one", o.Queue)
	}
	keys := make([]meta.PartitionKey, len(t.Partitions))
	for i := range keys {
		keys[i] = meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
	}
	if err := s.attach(ctx, c, keys, false); err != nil {
		return nil, rpc.Explain(err, o.Queue)
	}
	return c, nil
}

// attach attaches c to partitions of its queue.
func (s *Consumers) attach(ctx context.Context, c *queueConsumer, keys []meta.PartitionKey, once bool) (err error) {
	c.prefetch.Store(int64(c.o.Prefetch))
	waits := make([]<-chan error, len(keys))
	c.parts = make([]*partitionConsumer, len(keys))
	for i, key := range keys {
		x := s.sessionOf(key)
		p := &partitionConsumer{session: x, consumer: c, index: i, once: once}
		c.parts[i] = p
		x.mu.Lock()
		if x.deleted {
			x.mu.Unlock()
			c.parts[i] = nil
			c.Close()
			return rpc.ErrDeleted
		}
		x.nextID++
		p.id = x.nextID
		x.parts[p.id] = p
		s.rememberClient(ctx, p)
		p.attachLocked()
		waits[i] = x.waitLocked()
		x.sendLocked(true)
		x.mu.Unlock()
	}
	for i := 0; i < len(waits) && err == nil; {
		select {
		case err = <-waits[i]:
		case <-ctx.Done():
			err = ctx.Err()
		}
		if errors.Is(err, rpc.ErrSessionEnded) && !once { // the next session attaches it
			waits[i], err = c.parts[i].attached(), nil
		} else {
			i++
		}
	}
	for _, p := range c.parts {
		if err == nil {
			err = p.accept()
		}
	}
	if err != nil {
		c.Close()
	}
	return err
}

// Get takes one message (basic.get). d is nil if none is ready; otherwise c settles it. ready counts the messages that remain.
func (s *Consumers) Get(ctx context.Context, vhost, queue, owner string) (d *rpc.Delivery, c Consumer, ready int64, err error) {
	t, err := topology.Lookup(s.Node.Image(), vhost, queue, owner)
	if err != nil {
		return nil, nil, 0, err
	}
	if !t.HasLedger() {
		return nil, nil, 0, refusal.Errorf(refusal.Unsupported, "basic.get not supported by stream queues: consume from '%s'", queue)
	}
	if err := options.CheckConsumable(t, nil); err != nil {
		return nil, nil, 0, err
	}
	for i := 0; i < len(t.Partitions); {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		s.awaitPublishes(ctx, key)
		if !s.hasPendingAcks(key) { // otherwise a client may have returned what it asks for, and the command of this get comes after that
			st, err := s.rpc.Status(ctx, key)
			if err != nil {
				return nil, nil, 0, rpc.Explain(err, queue)
			}
			if st.Ready == 0 {
				i++
				continue // the answer is that of a confirmed leader, and nothing was logged
			}
		}
		d, c, err := s.getFrom(ctx, queue, key)
		if errors.Is(err, rpc.ErrEmpty) {
			i++
			continue
		}
		if errors.Is(err, rpc.ErrNoMessage) || errors.Is(err, rpc.ErrSessionEnded) {
			continue // the message has expired, or is ready again: look once more
		}
		if err != nil {
			return nil, nil, 0, rpc.Explain(err, queue)
		}
		c.nacked = nackedIn(t)
		x := c.parts[0].session
		x.mu.Lock()
		defer x.mu.Unlock()
		return d, c, x.ready, nil
	}
	return nil, nil, 0, nil
}

func (s *Consumers) getFrom(ctx context.Context, queue string, key meta.PartitionKey) (*rpc.Delivery, *queueConsumer, error) {
	arrived, ended := make(chan struct{}, 1), make(chan error, 1)
	c := &queueConsumer{o: Consume{Queue: queue, Cancelled: func(err error) { ended <- err }, Wake: func() {
		select {
		case arrived <- struct{}{}:
		default:
		}
	}}}
	if err := s.attach(ctx, c, []meta.PartitionKey{key}, true); err != nil {
		return nil, nil, err
	}
	for {
		if list := c.Take(1); len(list) > 0 {
			return &list[0], c, nil
		}
		if err := c.parts[0].accept(); err != nil {
			return nil, nil, err
		}
		select {
		case <-arrived:
		case err := <-ended:
			return nil, nil, err
		case <-ctx.Done():
			c.Close()
			return nil, nil, ctx.Err()
		}
	}
}

// nackedIn returns the outcome that Nacked stands for in a queue.
func nackedIn(t *meta.Topic) Outcome {
	if options.FlagsOf(t.Queue.Arguments).Retries {
		return Modified
	}
	return Released
}
