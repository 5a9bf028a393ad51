package amqp

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// memoryQueues has queues in memory, for tests of the protocol. It knows the default exchange only. Tests can hold up its answers.
type memoryQueues struct {
	gateway.Queues // nil; stands for the methods that AMQP 0-9-1 does not use

	mu           sync.Mutex
	queues       map[string]*memoryQueue
	named        int
	closed       []string // owners whose connections have ended
	blocked      string
	changed      chan struct{}
	hold         bool                        // publishes are answered by release
	held         []func()                    // their answers
	refuse       error                       // what publishes are answered with
	onTake       func()                      // is called when a consumer has taken messages
	onGet        func(context.Context) error // is called before Get looks for a message
	releaseDelay time.Duration               // how long a release takes to arrive
	onFlush      func(context.Context) error // stands for the commit of what was settled
	flushes      atomic.Int32

	timeouts  sync.Map     // consumer timeouts by queue
	largest   atomic.Int64 // raises the size limit of messages
	reclaimed atomic.Bool  // all deliveries count as reclaimed
}

type memoryQueue struct {
	owner     string
	offset    int64
	ready     []memoryMessage // by offset
	consumers []*memoryConsumer
}

type memoryMessage struct {
	offset        int64
	count, failed uint32
	message       message.Message
}

type memoryConsumer struct {
	m       *memoryQueues
	q       *memoryQueue
	c       queue.Consume
	number  uint64
	held    map[uint64]memoryMessage
	stopped bool
}

func newMemory() *memoryQueues {
	return &memoryQueues{queues: map[string]*memoryQueue{}, changed: make(chan struct{})}
}

func (m *memoryQueues) find(name, owner string) (*memoryQueue, error) {
	q := m.queues[name]
	if q == nil {
		return nil, wire.Errorf(wire.NotFound, "no queue '%s' in vhost '/'", name)
	}
	if q.owner != "" && q.owner != owner {
		return nil, wire.Errorf(wire.ResourceLocked, "cannot obtain exclusive access to locked queue '%s' in vhost '/'", name)
	}
	return q, nil
}

func (m *memoryQueues) Dispatch(
	_ string, _ []router.Target, msg *message.Message, c queue.Confirmer, tag uint64,
) (bool, error) {
	if msg.Exchange != "" {
		return false, wire.Errorf(wire.NotFound, "no exchange '%s' in vhost '/'", msg.Exchange)
	}
	m.mu.Lock()
	q := m.queues[msg.RoutingKey]
	if q == nil {
		m.mu.Unlock()
		return false, nil
	}
	kept := *msg
	kept.Properties, kept.Body = bytes.Clone(msg.Properties), bytes.Clone(msg.Body)
	refuse := m.refuse
	if refuse == nil {
		q.ready = append(q.ready, memoryMessage{offset: q.offset, message: kept})
		q.offset++
	}
	answer := func() { c.Confirmed([]uint64{tag}, refuse) }
	hold := m.hold
	if hold {
		m.held = append(m.held, answer)
	}
	wake := q.wakers()
	m.mu.Unlock()
	if !hold {
		answer()
	}
	wake()
	return true, nil
}

// release answers the publishes that were held up, in the order that is given: all if there is none.
func (m *memoryQueues) release(order ...int) {
	m.mu.Lock()
	held := m.held
	m.held = nil
	m.mu.Unlock()
	for i := range held {
		if order != nil {
			i = order[i]
		}
		held[i]()
	}
}

func (q *memoryQueue) wakers() func() {
	consumers := slices.Clone(q.consumers)
	return func() {
		for _, c := range consumers {
			c.c.Wake()
		}
	}
}

func (m *memoryQueues) Consume(_ context.Context, c queue.Consume) (queue.Consumer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	q, err := m.find(c.Queue, c.Owner)
	if err != nil {
		return nil, err
	}
	k := &memoryConsumer{m: m, q: q, c: c, held: map[uint64]memoryMessage{}}
	q.consumers = append(q.consumers, k)
	go c.Wake()
	return k, nil
}

func (m *memoryQueues) GetUpTo(ctx context.Context, _, name, owner string, most int, each func(queue.Got) error) error {
	if m.onGet != nil {
		if err := m.onGet(ctx); err != nil {
			return err
		}
	}

	m.mu.Lock()
	q, err := m.find(name, owner)
	k := &memoryConsumer{m: m, q: q, held: map[uint64]memoryMessage{}}
	var parts []queue.Got
	for err == nil && len(q.ready) > 0 && len(parts) < most {
		list := []queue.Delivery{k.take()}
		more := len(q.ready) > 0 && len(parts)+1 < most
		parts = append(parts, queue.Got{List: list, From: k, Ready: int64(len(q.ready)), More: more})
	}
	m.mu.Unlock()

	for i := 0; i < len(parts) && err == nil; i++ {
		err = each(parts[i])
	}
	return err
}

func (k *memoryConsumer) take() queue.Delivery {
	msg := k.q.ready[0]
	k.q.ready = k.q.ready[1:]
	msg.count++
	k.number++
	k.held[k.number] = msg
	return queue.Delivery{Number: k.number, Count: msg.count, Failed: msg.failed, Message: msg.message}
}

func (k *memoryConsumer) Take(limit int) (out []queue.Delivery) {
	if k.m.onTake != nil {
		defer k.m.onTake()
	}
	k.m.mu.Lock()
	defer k.m.mu.Unlock()
	for len(out) < limit && len(k.q.ready) > 0 && !k.stopped && (k.c.NoAck || k.c.Prefetch == 0 || len(k.held) < k.c.Prefetch) {
		out = append(out, k.take())
	}
	return out
}

func (k *memoryConsumer) Settle(o queue.Outcome, numbers ...uint64) {
	if o == queue.Released {
		time.Sleep(k.m.releaseDelay)
	}
	k.m.mu.Lock()
	for _, n := range numbers {
		msg, ok := k.held[n]
		if !ok {
			defer panic(fmt.Sprintf("delivery %d is not held", n)) // when the lock is free
			continue
		}
		delete(k.held, n)
		if o == queue.Modified {
			msg.failed++
		}
		if o == queue.Modified || o == queue.Released || o == queue.Nacked {
			k.q.ready = append(k.q.ready, msg)
		}
	}
	slices.SortFunc(k.q.ready, func(a, b memoryMessage) int { return cmp.Compare(a.offset, b.offset) })
	wake := k.q.wakers()
	k.m.mu.Unlock()
	wake()
}

func (k *memoryConsumer) Cancel(context.Context) error {
	k.m.mu.Lock()
	defer k.m.mu.Unlock()
	k.stopped = true
	k.q.consumers = slices.DeleteFunc(k.q.consumers, func(other *memoryConsumer) bool { return other == k })
	return nil
}

func (k *memoryConsumer) Limit(prefetch int) {
	k.m.mu.Lock()
	k.c.Prefetch = prefetch
	k.m.mu.Unlock()
	k.c.Wake()
}

func (k *memoryConsumer) Flush(ctx context.Context) error {
	k.m.flushes.Add(1)
	if k.m.onFlush != nil {
		return k.m.onFlush(ctx)
	}
	return nil
}

func (k *memoryConsumer) Reclaimed(...uint64) bool { return k.m.reclaimed.Load() }

func (k *memoryConsumer) Close() {
	_ = k.Cancel(context.Background())
	k.m.mu.Lock()
	var numbers []uint64
	for n := range k.held {
		numbers = append(numbers, n)
	}
	k.m.mu.Unlock()
	k.Settle(queue.Modified, numbers...)
}

func (m *memoryQueues) block(reason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.blocked = reason
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *memoryQueues) Blocked() (string, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.blocked, m.blocked != ""
}

func (m *memoryQueues) BlockedChanged() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// consumerTimeout applies to the queues for which a test has set no other.
const consumerTimeout = 30 * time.Minute

func (m *memoryQueues) ConsumerTimeout(_, name string) time.Duration {
	if timeout, ok := m.timeouts.Load(name); ok {
		return timeout.(time.Duration)
	}
	return consumerTimeout
}

func (m *memoryQueues) MaxMessageBytes() int { return max(maxMessage, int(m.largest.Load())) }

func (m *memoryQueues) CleanName(_, name string) string { return name }

func (m *memoryQueues) Queue(string, string) (queue.Declared, bool) {
	return queue.Declared{Type: "quorum"}, true
}

func (m *memoryQueues) DeclareQueue(_ context.Context, d queue.Declare) (queue.Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d.Name == "" {
		m.named++
		d.Name = fmt.Sprint("amq.gen-", m.named)
	}
	if m.queues[d.Name] == nil && !d.Passive {
		m.queues[d.Name] = &memoryQueue{}
		if d.Exclusive {
			m.queues[d.Name].owner = d.Owner
		}
	}
	q, err := m.find(d.Name, d.Owner)
	if err != nil {
		return queue.Info{}, err
	}
	return queue.Info{Name: d.Name, Messages: int64(len(q.ready)), Consumers: int64(len(q.consumers))}, nil
}

func (m *memoryQueues) DeleteQueue(_ context.Context, _, name, owner string, _, _ bool) (int64, error) {
	m.mu.Lock()
	q, err := m.find(name, owner)
	if err != nil {
		m.mu.Unlock()
		return 0, nil //nolint:nilerr // what does not exist is no error
	}
	delete(m.queues, name)
	consumers := q.consumers
	m.mu.Unlock()
	for _, k := range consumers {
		k.c.Cancelled(wire.Errorf(wire.NotFound, "the queue was deleted"))
	}
	return int64(len(q.ready)), nil
}

func (m *memoryQueues) PurgeQueue(_ context.Context, _, name, owner string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	q, err := m.find(name, owner)
	if err != nil {
		return 0, err
	}
	n := len(q.ready)
	q.ready = nil
	return int64(n), nil
}

func (m *memoryQueues) DeclareExchange(context.Context, queue.Exchange) error { return nil }

func (m *memoryQueues) DeleteExchange(context.Context, string, string, bool) error { return nil }

func (m *memoryQueues) Bind(_ context.Context, b queue.Binding, owner string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := m.find(b.Target, owner)
	return err
}

func (m *memoryQueues) Unbind(context.Context, queue.Binding, string) error { return nil }

func (m *memoryQueues) CheckVHost(name string) error {
	if name != "/" {
		return wire.Errorf(wire.NotAllowed, "vhost %s not found", name)
	}
	return nil
}

func (m *memoryQueues) ConnectionClosed(owner string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = append(m.closed, owner)
	for name, q := range m.queues {
		if q.owner == owner {
			delete(m.queues, name)
		}
	}
}

func messageOf(body []byte) message.Message { return message.Message{Body: body} }

func (*memoryQueues) Targets(string, *message.Message, *router.Memo, []router.Target) ([]router.Target, error) {
	return nil, nil
}
