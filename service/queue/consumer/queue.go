package consumer

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// queueConsumer is a consumer of a queue with a ledger.
type queueConsumer struct {
	o          Consume
	priority   int32
	autoDelete bool                                 // the queue is deleted with its last consumer
	retries    bool                                 // the queue has x-retries
	prefetch   atomic.Int64                         // as requested by the client
	grows      bool                                 // a prefetch of 0 is unlimited, as in RabbitMQ's classic queues
	extra      atomic.Int64                         // with c.grows, the ledger's prefetch is `unlimited` plus this
	partitions atomic.Pointer[[]*partitionConsumer] // see parts
	addsIDs    bool                                 // see identify
	client     api.ConsumerInfo                     // for traces
	credit     atomic.Int64                         // the remaining credit of a Link
	rereading  atomic.Bool                          // a partition is reading freed messages again

	mu      sync.Mutex // guards the fields below
	turn    int
	taken   int  // deliveries that the client has not settled
	starved bool // the prefetch is exhausted, and more deliveries are buffered
	closed  bool
	follows bool        // the consumer is to be attached to new partitions
	paused  bool        // see pauseLocked
	surplus *time.Timer // see watchSurplusLocked
	lowered bool        // credit was taken back, so ledgers may have assigned more than their last limit
	probe   drainProbe
	habit   drainHabit
}

const (
	numberBits = 48 // the bits of a delivery number above these hold the partition index
	lastNumber = 1<<numberBits - 1

	// maxPrefetch is the highest prefetch, as in RabbitMQ.
	maxPrefetch = 1<<16 - 1
	// unlimited is the prefetch that the ledger gets for a consumer without a limit. It must be finite, because the
	// ledger keeps every unacknowledged message in memory.
	unlimited = 2_000
)

// parts returns the consumer's state in each partition. The list is immutable, and is replaced when the queue grows.
func (c *queueConsumer) parts() []*partitionConsumer { return *c.partitions.Load() }

func (c *queueConsumer) Take(limit int) (list []rpc.Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	// Enforce the prefetch across partitions and sessions. Each partition's ledger grants the whole prefetch, and a new
	// session does not count what the client received in earlier ones.
	room := c.parts()[0].prefetch() - c.taken
	limited := room < limit
	limit = min(limit, room)
	for range c.parts() {
		if len(list) >= limit {
			break
		}
		list = c.parts()[c.turn].take(list, limit)
		c.turn = (c.turn + 1) % len(c.parts())
	}
	if c.addsIDs {
		c.identify(list)
	}
	c.taken += len(list)
	if c.o.link && len(list) > 0 {
		c.watchSurplusLocked(surplusWait)
	} else if c.o.link && len(c.parts()) > 1 && !c.probe.active {
		c.reshareLocked()
	}
	c.growPrefetchLocked()
	c.starved = limited && slices.ContainsFunc(c.parts(), (*partitionConsumer).hasBuffered)
	return list
}

func (c *queueConsumer) Settle(o Outcome, numbers ...uint64) { c.settle(o, nil, numbers) }

// store passes an outcome to the partitions from which the deliveries came.
func (c *queueConsumer) store(o ledger.Outcome, a ledger.Annotations, numbers []uint64) {
	for i := 0; i < len(numbers); {
		index := numbers[i] >> numberBits
		n := i + 1
		for n < len(numbers) && numbers[n]>>numberBits == index {
			n++
		}
		if index < uint64(len(c.parts())) {
			c.parts()[index].settle(o, a, numbers[i:n])
		}
		i = n
	}
}

// released records that the client has settled n deliveries, and wakes the consumer if its prefetch was exhausted.
func (c *queueConsumer) released(n int) {
	c.mu.Lock()
	c.taken -= n
	c.growPrefetchLocked()
	wake := c.starved
	c.starved = false
	c.mu.Unlock()
	if wake {
		c.o.Wake()
	}
}

// stop ends the deliveries, and requeues the messages that were not taken. The channels report the commits.
func (c *queueConsumer) stop() (waits []<-chan error) {
	c.mu.Lock()
	c.follows = false
	c.mu.Unlock()

	for _, p := range c.parts() {
		x := p.session
		x.mu.Lock()
		if x.parts[p.id] == p && !p.cancelled {
			p.cancelled = true
			p.takeSettledLocked()
			x.addLocked(ledger.Command{Kind: ledger.Attach, Consumer: p.id, Once: true})
			p.releaseBufferLocked()
			// Also release the messages that the leader has assigned but not sent, for lack of credit.
			p.releaseUnseenLocked(p.received+1, lastNumber)
			waits = append(waits, x.waitLocked())
			p.forgetLocked()
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
	return waits
}

func (c *queueConsumer) Cancel(ctx context.Context) error {
	for _, w := range c.stop() {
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
	over := c.markClosed()
	if !over && c.o.link {
		c.detach(ledger.Released)
	} else if !over {
		c.detach(ledger.Modified)
	}
}

// detach detaches the consumer from all partitions. Its unsettled messages get the outcome o.
func (c *queueConsumer) detach(o ledger.Outcome) {
	for _, p := range c.parts() {
		if p == nil {
			continue
		}
		x := p.session
		x.mu.Lock()
		if x.parts[p.id] == p {
			p.releaseBufferLocked()
			if c.o.link {
				p.releaseUnseenLocked(1, lastNumber) // the front end has settled what it has sent
			}
			x.addLocked(ledger.Command{Kind: ledger.Detach, Consumer: p.id, Outcome: o})
			delete(x.parts, p.id)
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

func (c *queueConsumer) Limit(prefetch int) {
	c.mu.Lock()
	if c.grows && !c.closed {
		c.setExtraLocked(int64(c.taken))
	}
	c.prefetch.Store(int64(prefetch))
	c.mu.Unlock()
	c.sendPrefetch()
	c.released(0)
}

// sendPrefetch sends the current prefetch to the ledgers.
func (c *queueConsumer) sendPrefetch() {
	c.eachAttached(func(p *partitionConsumer) {
		p.attachLocked()
		p.session.sendLocked(true)
	})
}

func (c *queueConsumer) Flush(ctx context.Context) error {
	for _, p := range c.parts() {
		if err := p.session.flush(ctx); err != nil {
			return err
		}
	}
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if closed && c.autoDelete {
		c.awaitAutoDelete(context.WithoutCancel(ctx)) // awaitAutoDelete has its own, longer timeout
		return ctx.Err()
	}
	return nil
}

func (c *queueConsumer) Reclaimed(numbers ...uint64) bool {
	return slices.ContainsFunc(numbers, func(n uint64) bool {
		return c.parts()[n>>numberBits].reclaimed(n & (1<<numberBits - 1))
	})
}

// cancelByServer ends the consumer and notifies its client.
func (c *queueConsumer) cancelByServer(err error) {
	if c.markClosed() {
		return
	}
	c.detach(ledger.Modified) // the consumer may still be attached to other partitions
	if c.o.Cancelled != nil {
		c.o.Cancelled(err)
	}
}

// awaitAutoDelete is called after the removal of a consumer is committed. If it was the last consumer of an auto-delete
// queue, awaitAutoDelete waits until all brokers have deleted the queue and its auto-delete exchanges. Otherwise the
// deletion could undo the client's next declarations. If there is no controller, the deletion finishes later.
func (c *queueConsumer) awaitAutoDelete(ctx context.Context) {
	if !c.autoDelete {
		return
	}
	s, id := c.parts()[0].session.s, c.parts()[0].session.key.Topic
	ctx, cancel := context.WithTimeout(ctx, topology.CloseWait)
	defer cancel()
	if s.Node.Image().TopicByID(id) != nil {
		// The leader does not answer for a queue that it is about to delete. Status therefore succeeds only if the
		// queue is still in use, and fails once the queue is deleted.
		if _, err := s.rpc.Status(ctx, meta.PartitionKey{Topic: id}); err == nil {
			return
		}
	}
	_ = s.Node.Lease.Everywhere(ctx) // ignore errors, because the consumer has ended either way
}
