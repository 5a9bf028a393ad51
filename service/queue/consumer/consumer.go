package consumer

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Consume is a request to add a consumer.
type Consume struct {
	VHost, Queue string
	Tag          string // the consumer tag
	Owner        string // the client's connection, which may consume from its own exclusive queues
	// Prefetch is the maximum number of unacknowledged messages. 0 means no limit, except in a quorum queue, where it
	// means 2,000.
	Prefetch  int
	NoAck     bool
	Exclusive bool
	Arguments fieldtable.Table
	Wake      func()      // called when Take may have deliveries; must not block
	Cancelled func(error) // called once if the queue is deleted or the broker cancels the consumer
	// Dropped, if set, is called for each direct reply that a full mailbox discards. It must not block.
	Dropped func()
	// Filter, if set, selects the messages of a stream on this broker. It may be called concurrently.
	Filter func(*message.Message) bool

	link bool // see OpenLink
}

// ZeroWindow is a prefetch value that pauses a consumer: the consumer stays attached, but Take returns nothing. (A
// prefetch of 0 would mean no limit.) A ledger's minimum prefetch is 1, so each partition still reserves one message
// for the consumer.
const ZeroWindow = -1

// Consumer receives the messages of one queue or stream. Its methods may be called concurrently.
type Consumer interface {
	// Take returns up to limit deliveries, in order, that may be written to the client now. The caller may keep the
	// messages, but must not modify them.
	Take(limit int) []rpc.Delivery
	// Settle reports the outcome of deliveries. It does not wait: the gateway retries until the outcome is committed.
	Settle(o Outcome, numbers ...uint64)
	// Cancel stops new deliveries. Messages that Take has returned can still be settled. Messages that are still
	// buffered are requeued.
	Cancel(ctx context.Context) error
	// Close ends the consumer. Its unsettled messages are requeued and count as failed deliveries.
	Close()
	// Limit changes the prefetch. 0 means no limit; see also ZeroWindow.
	Limit(prefetch int)
	// Flush waits until all outcomes so far are committed, so that other consumers see the requeued messages. It may be
	// called after Close.
	Flush(ctx context.Context) error
	// Reclaimed reports whether the queue has requeued any of these deliveries because it lost contact with this
	// broker. If Reclaimed returns false after Settle and Flush, the outcomes are stored.
	Reclaimed(numbers ...uint64) bool
}

// Consume adds a consumer to a queue, and returns when the queue has accepted it.
func (s *Consumers) Consume(ctx context.Context, o Consume) (Consumer, error) {
	if o.Queue == message.ReplyTo {
		return s.openMailbox(o)
	}
	t, err := topology.LookupReadable(s.Node.Image(), o.VHost, o.Queue, o.Owner)
	if err != nil {
		return nil, err
	}
	if !t.HasLedger() {
		return s.consumeStream(ctx, o, t)
	}
	if o.Filter != nil {
		return nil, refusal.Errorf(refusal.Unsupported, "'%s' is a queue, and only streams support filters", o.Queue)
	}
	parsed, err := options.ForQueueConsumer(t, o.Arguments)
	if err != nil {
		return nil, err
	}
	c := &queueConsumer{o: o, priority: parsed.Priority, retries: hasRetries(t), autoDelete: t.Queue.AutoDelete}
	c.addsIDs = o.Arguments[options.AddIDs] == true
	c.grows = !o.NoAck && (o.link || t.Queue.Type() == "classic")
	if o.Exclusive && options.FlagsOf(t.Queue.Arguments).SingleActive {
		return nil, refusal.Errorf(refusal.Forbidden,
			"queue '%s' has a single active consumer, so it takes no exclusive one", o.Queue)
	}
	keys := make([]meta.PartitionKey, len(t.Partitions))
	for i := range keys {
		keys[i] = meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
	}
	if err := s.attach(ctx, c, keys, false); err != nil {
		return nil, rpc.Explain(err, o.Queue)
	}

	// The queue may have grown meanwhile.
	c.mu.Lock()
	c.follows = true
	c.mu.Unlock()
	c.followGrowth()
	return c, nil
}

// attach attaches c to the given partitions and waits for the commit. If the argument `once` is set, c receives only
// messages that are ready now, up to its prefetch, as basic.get does.
func (s *Consumers) attach(ctx context.Context, c *queueConsumer, keys []meta.PartitionKey, once bool) (err error) {
	c.prefetch.Store(int64(c.o.Prefetch))
	waits := make([]<-chan error, len(keys))
	c.client, _ = ctx.Value(clientKey{}).(api.ConsumerInfo)
	c.partitions.Store(new(make([]*partitionConsumer, len(keys))))
	for i, key := range keys {
		x := s.sessionOf(key)
		p := &partitionConsumer{session: x, consumer: c, index: i, once: once}
		c.parts()[i] = p
		x.mu.Lock()
		if x.deleted {
			x.mu.Unlock()
			c.parts()[i] = nil
			c.Close()
			return rpc.ErrDeleted
		}
		x.registerLocked(p)
		if once {
			p.assigned = uint64(c.o.Prefetch)
			p.looping = x.pollsInLoop()
			x.takeSettledLocked() // an acknowledgement may release the next message of its key
		}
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
		if errors.Is(err, rpc.ErrSessionEnded) && !once { // the next session attaches the consumer again
			waits[i], err = c.parts()[i].attached(), nil
		} else {
			i++
		}
	}
	for _, p := range c.parts() {
		if err == nil {
			err = p.refusal()
		}
	}
	if err != nil {
		c.Close()
	}
	return err
}

// hasRetries reports whether a queue was declared with x-retries.
func hasRetries(t *meta.Topic) bool { return options.FlagsOf(t.Queue.Arguments).Retries }
