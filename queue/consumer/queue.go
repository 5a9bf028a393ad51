package consumer

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/rpc"
	"github.com/balsa-broker/balsa/queue/topology"
)

// queueConsumer is a consumer of a queue with a ledger.
type queueConsumer struct {
	o          Consume
	priority   int32
	autoDelete bool                 // the queue is deleted with its last consumer
	nacked     Outcome              // what Nacked means in this queue
	prefetch   atomic.Int64         // the last that Limit was told, and 1 more; 0: o.Prefetch counts
	grows      bool                 // without a prefetch it may hold any number of messages, as in RabbitMQ's classic queues
	extra      atomic.Int64         // what it may then hold beyond unlimited
	parts      []*partitionConsumer // one for each partition; immutable

	mu      sync.Mutex // guards the following
	turn    int
	taken   int  // deliveries that the client has not settled
	starved bool // deliveries wait until the client has settled others
	closed  bool
}

const (
	numberBits = 48 // a delivery's number has the partition above them

	// maxPrefetch bounds what a consumer may hold. RabbitMQ's is the same.
	maxPrefetch = 1<<16 - 1
	// unlimited is the prefetch of a consumer without a limit. The ledger has to hold what is on its way.
	unlimited = 2_000
)

func (c *queueConsumer) Take(limit int) (list []rpc.Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	// The ledger of each partition lets the consumer hold its whole prefetch, and that of a new session knows nothing of what the client got
	// before. It must not have more in all.
	room := c.parts[0].prefetch() - c.taken
	limited := room < limit
	limit = min(limit, room)
	for range c.parts {
		if len(list) >= limit {
			break
		}
		list = c.parts[c.turn].take(list, limit)
		c.turn = (c.turn + 1) % len(c.parts)
	}
	c.taken += len(list)
	c.growPrefetchLocked()
	c.starved = limited && slices.ContainsFunc(c.parts, (*partitionConsumer).hasBuffered)
	return list
}

// growPrefetchLocked keeps the prefetch of a consumer without a limit ahead of what its client has. The ledger is not given an unlimited
// prefetch, because it would assign the whole backlog to a client that may never read it.
func (c *queueConsumer) growPrefetchLocked() {
	extra, taken := c.extra.Load(), int64(c.taken)
	if !c.grows || c.prefetch.Load() != 0 || (taken < extra+unlimited/2 && taken > extra-unlimited) {
		return
	}
	c.extra.Store(taken)
	c.sendPrefetch()
}

func (c *queueConsumer) Settle(o Outcome, numbers ...uint64) {
	if o == Nacked {
		o = c.nacked
	}
	for i := 0; i < len(numbers); {
		index := numbers[i] >> numberBits
		n := i + 1
		for n < len(numbers) && numbers[n]>>numberBits == index {
			n++
		}
		if index < uint64(len(c.parts)) {
			c.parts[index].settle(o, numbers[i:n])
		}
		i = n
	}
	c.released(len(numbers))
}

// released takes note that the client has settled n deliveries, and wakes it if others wait for that.
func (c *queueConsumer) released(n int) {
	c.mu.Lock()
	c.taken -= n
	wake := c.starved
	c.starved = false
	c.mu.Unlock()
	if wake {
		c.o.Wake()
	}
}

func (c *queueConsumer) Cancel(ctx context.Context) error {
	var waits []<-chan error
	for _, p := range c.parts {
		x := p.session
		x.mu.Lock()
		if x.parts[p.id] == p && !p.cancelled {
			p.cancelled = true
			p.takeSettledLocked()
			x.addLocked(ledger.Command{Kind: ledger.Attach, Consumer: p.id, Once: true})
			p.releaseBufferLocked()
			// The leader may hold back deliveries because this consumer has no room for them.
			x.addLocked(ledger.Command{Kind: ledger.Settle, Consumer: p.id, Outcome: ledger.Released, Ranges: []ledger.Range{{
				First: p.received + 1, Last: 1<<numberBits - 1,
			}}})
			waits = append(waits, x.waitLocked())
			p.forgetLocked()
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
	for _, w := range waits {
		select {
		case err := <-w:
			if err != nil {
				return nil //nolint:nilerr // the session or the queue has ended, and the consumer with it
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.awaitAutoDelete(ctx)
	return nil
}

func (c *queueConsumer) Close() {
	c.mu.Lock()
	over := c.closed
	c.closed = true
	c.mu.Unlock()
	if !over {
		c.detach()
	}
}

// detach ends the consumer in all partitions.
func (c *queueConsumer) detach() {
	for _, p := range c.parts {
		if p == nil {
			continue
		}
		x := p.session
		x.mu.Lock()
		if x.parts[p.id] == p {
			p.releaseBufferLocked()
			x.addLocked(ledger.Command{Kind: ledger.Detach, Consumer: p.id, Outcome: ledger.Modified})
			delete(x.parts, p.id)
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// Limit is Consumer.Limit.
func (c *queueConsumer) Limit(prefetch int) {
	c.mu.Lock()
	if c.grows {
		c.extra.Store(int64(c.taken))
	}
	c.prefetch.Store(int64(prefetch))
	c.mu.Unlock()
	c.sendPrefetch()
	c.released(0)
}

// sendPrefetch tells the ledgers how many messages the consumer may hold now.
func (c *queueConsumer) sendPrefetch() {
	for _, p := range c.parts {
		x := p.session
		x.mu.Lock()
		if x.parts[p.id] == p && !p.cancelled {
			x.addLocked(p.attachCommand())
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// Flush is Consumer.Flush.
func (c *queueConsumer) Flush(ctx context.Context) error {
	for _, p := range c.parts {
		if err := p.session.flush(ctx); err != nil {
			return err
		}
	}
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if closed && c.autoDelete {
		c.awaitAutoDelete(context.WithoutCancel(ctx)) // it has a limit of its own, because the deletion takes several commits
		return ctx.Err()
	}
	return nil
}

// Reclaimed is Consumer.Reclaimed.
func (c *queueConsumer) Reclaimed(numbers ...uint64) bool {
	return slices.ContainsFunc(numbers, func(n uint64) bool { return c.parts[n>>numberBits].reclaimed(n & (1<<numberBits - 1)) })
}

// cancelByServer tells the client that the server has ended its consumer.
func (c *queueConsumer) cancelByServer(err error) {
	c.mu.Lock()
	over := c.closed
	c.closed = true
	c.mu.Unlock()
	if over {
		return
	}
	c.detach() // one partition has ended the consumer, and others may have it still
	if c.o.Cancelled != nil {
		c.o.Cancelled(err)
	}
}

// awaitAutoDelete is called after the end of a consumer is committed. If that was the last consumer of an auto-delete queue, it waits until the
// queue and its auto-delete exchanges are deleted on all brokers, so that the client's next declarations are not undone. Without a controller the
// deletion finishes later.
func (c *queueConsumer) awaitAutoDelete(ctx context.Context) {
	if !c.autoDelete {
		return
	}
	s, id := c.parts[0].session.s, c.parts[0].session.key.Topic
	ctx, cancel := context.WithTimeout(ctx, topology.CloseWait)
	defer cancel()
	if s.Node.Image().TopicsByID[id] != nil {
		// The leader does not answer for a queue that it is about to delete, so this returns when the queue is in use or gone.
		if _, err := s.rpc.Status(ctx, meta.PartitionKey{Topic: id}); err == nil {
			return
		}
	}
	_ = s.Node.Everywhere(ctx) // the consumer has ended in any case
}
