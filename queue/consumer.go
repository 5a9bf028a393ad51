package queue

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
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

// Consumer gets messages of one queue or stream. Its methods may be called concurrently.
type Consumer interface {
	// Take returns up to limit deliveries that may be written to the client now, in their order. The messages are the caller's, and must
	// not be changed.
	Take(limit int) []Delivery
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

// member is a consumer of a queue with a ledger.
type member struct {
	o          Consume
	priority   int32
	autoDelete bool         // the queue is deleted with its last consumer
	nacked     Outcome      // what Nacked means in this queue
	limit      atomic.Int64 // the last that Limit was told, and 1 more; 0: o.Prefetch counts
	grows      bool         // without a prefetch it may hold any number of messages, as in RabbitMQ's classic queues
	extra      atomic.Int64 // what it may then hold beyond unlimited
	parts      []*part      // one for each partition; immutable

	mu      sync.Mutex // guards the following
	turn    int
	taken   int  // deliveries that the client has not settled
	starved bool // deliveries wait until the client has settled others
	over    bool
}

const (
	numberBits = 48 // a delivery's number has the partition above them

	// maxPrefetch bounds what a consumer may hold. RabbitMQ's is the same.
	maxPrefetch = 1<<16 - 1
	// unlimited is the prefetch of a consumer without a limit. The ledger has to hold what is on its way.
	unlimited = 2_000
)

// Consume adds a consumer to a queue, and returns when the queue has accepted it.
func (s *Service) Consume(ctx context.Context, o Consume) (Consumer, error) {
	if o.Queue == ReplyTo {
		return s.openMailbox(o)
	}
	t, err := s.lookup(o.VHost, o.Queue, o.Owner)
	if err != nil {
		return nil, err
	}
	if !t.HasLedger() {
		return s.follow(ctx, o, t)
	}
	if err := consumable(t, o.Arguments); err != nil {
		return nil, err
	}
	c := &member{o: o, nacked: nackedIn(t), autoDelete: t.Queue.AutoDelete}
	c.grows = !o.NoAck && t.Queue.Type() == "classic"
	if c.priority, err = s.priorityOf(&o); err != nil {
		return nil, err
	}
	if o.Exclusive && t.Queue.Arguments["x-single-active-consumer"] == true {
		return nil, refusal.Errorf(refusal.Forbidden, "queue '%s' has a single active consumer, so it takes no exclusive one", o.Queue)
	}
	keys := make([]meta.PartitionKey, len(t.Partitions))
	for i := range keys {
		keys[i] = meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
	}
	if err := s.attach(ctx, c, keys, false); err != nil {
		return nil, s.explain(err, o.Queue)
	}
	return c, nil
}

// consumable refuses a consumer of a queue that forwards its messages, and one that asks for another filter than the queue has. All consumers of
// a queue share its messages, so what one of them left out would wait for ever, or be lost to the others.
func consumable(t *meta.Topic, arguments fieldtable.Table) error {
	q := t.Queue
	if q.Forwards() {
		return refusal.Errorf(refusal.Invalid, "queue '%s' forwards its messages, so it takes no consumer", q.Name)
	}
	for _, name := range []string{router.SQLArgument, router.TagsArgument} {
		if asked, ok := arguments[name]; ok && plainValue(asked) != q.Arguments[name] {
			return refusal.Errorf(refusal.Invalid, "queue '%s' does not have this %s: give it to the queue when you declare it, or to its binding", q.Name, name)
		}
	}
	return nil
}

// nackedIn returns what basic.nack with requeue means in a queue.
func nackedIn(t *meta.Topic) Outcome {
	if t.Queue.Arguments["x-retries"] != nil {
		return Failed
	}
	return Returned
}

// priorityOf returns the priority of a consumer: its argument x-priority.
func (s *Service) priorityOf(o *Consume) (int32, error) {
	argument := o.Arguments["x-priority"]
	if argument == nil {
		return 0, nil
	}
	n, ok := fieldtable.Integer(argument)
	if !ok || n != int64(int32(n)) {
		return 0, refusal.Errorf(refusal.Invalid, "invalid arg 'x-priority' for a consumer of queue '%s': a whole number of 32 bits is expected", o.Queue)
	}
	if n != 0 {
		return int32(n), clientError(s.node.Image().NeedsLevel(meta.PrioritiesLevel, "consumers with x-priority"))
	}
	return 0, nil
}

// attach attaches c to partitions of its queue.
func (s *Service) attach(ctx context.Context, c *member, keys []meta.PartitionKey, once bool) (err error) {
	waits := make([]<-chan error, len(keys))
	c.parts = make([]*part, len(keys))
	for i, key := range keys {
		x := s.sessionOf(key)
		p := &part{x: x, consumer: c, index: i, once: once}
		c.parts[i] = p
		x.mu.Lock()
		if x.deleted {
			x.mu.Unlock()
			c.parts[i] = nil
			c.Close()
			return errDeleted
		}
		x.nextID++
		p.id = x.nextID
		x.parts[p.id] = p
		s.remember(ctx, p)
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
		if errors.Is(err, errSessionEnded) && !once { // the next session attaches it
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

func (c *member) Take(limit int) (list []Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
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
	c.followLocked()
	c.starved = limited && slices.ContainsFunc(c.parts, (*part).waits)
	return list
}

// followLocked keeps the prefetch of a consumer without a limit ahead of what its client has. The ledger is not given an unlimited
// prefetch, because it would assign the whole backlog to a client that may never read it.
func (c *member) followLocked() {
	extra, taken := c.extra.Load(), int64(c.taken)
	if !c.grows || c.asked() > 0 || (taken < extra+unlimited/2 && taken > extra-unlimited) {
		return
	}
	c.extra.Store(taken)
	c.tellPrefetch()
}

// asked returns the prefetch that the client has asked for; 0: no limit.
func (c *member) asked() int {
	if changed := c.limit.Load(); changed > 0 {
		return int(changed) - 1
	}
	return c.o.Prefetch
}

func (c *member) Settle(o Outcome, numbers ...uint64) {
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
func (c *member) released(n int) {
	c.mu.Lock()
	c.taken -= n
	wake := c.starved
	c.starved = false
	c.mu.Unlock()
	if wake {
		c.o.Wake()
	}
}

func (c *member) Cancel(ctx context.Context) error {
	var waits []<-chan error
	for _, p := range c.parts {
		x := p.x
		x.mu.Lock()
		if x.parts[p.id] == p && !p.cancel {
			p.cancel = true
			p.takeSettledLocked()
			x.addLocked(ledger.Command{Kind: ledger.Attach, Consumer: p.id, Once: true})
			p.returnLocked()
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

func (c *member) Close() {
	c.mu.Lock()
	over := c.over
	c.over = true
	c.mu.Unlock()
	if !over {
		c.leave()
	}
}

// leave ends the consumer in all partitions.
func (c *member) leave() {
	for _, p := range c.parts {
		if p == nil {
			continue
		}
		x := p.x
		x.mu.Lock()
		if x.parts[p.id] == p {
			p.returnLocked()
			x.addLocked(ledger.Command{Kind: ledger.Detach, Consumer: p.id, Outcome: ledger.Modified})
			delete(x.parts, p.id)
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// Limit is Consumer.Limit.
func (c *member) Limit(prefetch int) {
	c.mu.Lock()
	if c.grows {
		c.extra.Store(int64(c.taken))
	}
	c.limit.Store(int64(prefetch) + 1)
	c.mu.Unlock()
	c.tellPrefetch()
	c.released(0)
}

// tellPrefetch tells the ledgers how many messages the consumer may hold now.
func (c *member) tellPrefetch() {
	for _, p := range c.parts {
		x := p.x
		x.mu.Lock()
		if x.parts[p.id] == p && !p.cancel {
			x.addLocked(p.attach())
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// Flush is Consumer.Flush.
func (c *member) Flush(ctx context.Context) error {
	for _, p := range c.parts {
		if err := p.x.flush(ctx); err != nil {
			return err
		}
	}
	c.mu.Lock()
	closed := c.over
	c.mu.Unlock()
	if closed && c.autoDelete {
		c.awaitAutoDelete(context.WithoutCancel(ctx)) // it has a limit of its own, because the deletion takes several commits
		return ctx.Err()
	}
	return nil
}

// Reclaimed is Consumer.Reclaimed.
func (c *member) Reclaimed(numbers ...uint64) bool {
	return slices.ContainsFunc(numbers, func(n uint64) bool { return c.parts[n>>numberBits].reclaimed(n & (1<<numberBits - 1)) })
}

// ended tells the client that the server has ended its consumer.
func (c *member) ended(err error) {
	c.mu.Lock()
	over := c.over
	c.over = true
	c.mu.Unlock()
	if over {
		return
	}
	c.leave() // one partition has ended the consumer, and others may have it still
	if c.o.Cancelled != nil {
		c.o.Cancelled(err)
	}
}
