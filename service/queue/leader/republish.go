package leader

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/deadletter"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

const (
	// maxInFlight bounds the messages of one partition that are being republished.
	maxInFlight = 1000
	// A partition stops republishing when its unconfirmed messages reach maxInFlightBytes. The limit is needed because
	// a target without a leader may not confirm messages for a long time.
	maxInFlightBytes = 16 << 20
	// republishRetry is the pause before a failed attempt is repeated.
	republishRetry = time.Second
)

// republisher publishes the messages that must be dead-lettered or forwarded. The ledger assigns these messages to the
// built-in consumer ledger.Republisher. A message is settled when all its targets have confirmed it. If the leader
// fails before that, the next leader publishes the message again.
type republisher struct {
	inFlight      atomic.Int64          // messages taken from the ledger and not yet settled
	bytes         memory.Progress       // the size of the messages that are published and not yet confirmed
	stall         atomic.Pointer[stall] // a message that its target keeps refusing, or nil
	warnedOfStall atomic.Pointer[time.Time]
	// warnedOfTopic is set once the warning about a half message without a topic was logged.
	warnedOfTopic  atomic.Bool
	warnedOfSchema atomic.Bool               // a message that schema validation rejects has been logged
	registryFailed atomic.Pointer[time.Time] // when a wait for the schema registry last failed

	mu      sync.Mutex // guards the fields below
	after   uint64     // the delivery number of the last message taken
	done    []ledger.Range
	leaving int64 // the messages that are done, and whose settlement is not logged yet
	logging bool
}

// publishDeadLetters starts to republish the messages that are to be dead-lettered or forwarded.
func (l *Leadership) publishDeadLetters(limits *options.Queue) {
	if limits.NoRepublish {
		return
	}
	b := &l.republisher
	var list []ledger.Delivery
	var end int64
	l.View(func(state *ledger.Ledger) {
		end = state.End()
		b.mu.Lock()
		defer b.mu.Unlock()
		room := maxInFlight - int(b.inFlight.Load())
		state.EachUnacked(ledger.Republisher, b.after, func(d ledger.Delivery) bool {
			if room--; room < 0 {
				return false
			}
			list = append(list, d)
			b.after = d.Number
			return true
		})
		b.inFlight.Add(int64(len(list)))
	})
	// Forwarded messages are ordered by due time and scattered over many batches, so read them in one pass.
	if limits.Forwarding != nil && !l.half {
		offsets := make([]int64, len(list))
		for i := range list {
			offsets[i] = list[i].Offset
		}
		l.cacheMessages(offsets, end)
	}
	for i := range list {
		if l.republisherFull() {
			b.mu.Lock()
			b.after = list[i].Number - 1
			b.mu.Unlock()
			b.inFlight.Add(-int64(len(list) - i))
			l.schedule(republishRetry)
			return
		}
		confirm := &republication{l: l, delivery: list[i], end: end, destination: toExchange}
		if list[i].Reason == ledger.ReasonForward && limits.Forwarding != nil {
			confirm.destination = toTarget
		}
		l.republish(limits, confirm)
	}
}

// republisherFull reports whether republishing must wait for earlier messages. A partition has the share of the pool
// Publishes that a client's session has. It may always republish a little, until the pool holds twice its limit.
func (l *Leadership) republisherFull() bool {
	account, pool := &l.republisher.bytes, &l.s.Memory.Publishes
	window := min(max(pool.ShareOf(account)/2, memory.Small), maxInFlightBytes)
	return account.Held() >= window || pool.Used() >= 2*pool.Limit()
}

// republish makes one attempt to forward or dead-letter a message, and reports the outcome to the given republication.
func (l *Leadership) republish(limits *options.Queue, confirm *republication) {
	if l.ctx.Err() != nil {
		return
	}
	// Without a dead-letter exchange, the message has reached the default delivery limit, or its policy was deleted.
	// A temporary queue has no such limit, and must not leave a durable queue behind.
	if !limits.DeadLetters && l.temporary {
		l.countDropped(drops.DeadLetterRefused, 1)
		confirm.settle()
		return
	}
	if confirm.destination == toOwnQueue || !limits.DeadLetters {
		limits = limits.WithOwnDLQ(l.name().Name)
	}
	d := &confirm.delivery
	confirm.limits = limits
	if l.republisherFull() || !l.s.Node.Lease.Leased() {
		confirm.retry()
		return
	}
	m, err := l.messages.read(l, d.Offset, confirm.end)
	if errors.Is(err, rpc.ErrNoMessage) {
		confirm.settle()
		return
	}
	if err != nil {
		l.s.Log.Error("A message that is to be dead-lettered or forwarded cannot be read", "queue", l.queue, "offset",
			d.Offset, "err", err)
		confirm.retry()
		return
	}
	var annotations ledger.Annotations
	l.View(func(state *ledger.Ledger) { annotations = state.Annotations(d.Offset) })
	m.message.Annotate(annotations)
	// Many queues may have been reading at the same time.
	pool, size := &l.s.Memory.Publishes, int64(m.message.Size())
	if l.republisherFull() {
		confirm.retry()
		return
	}
	pool.Add(size)
	defer pool.Release(size) // the producer counts its copy from then on
	confirm.size = inFlightSize(&m.message)
	confirm.bodyBytes = int64(len(m.message.Body))
	l.republisher.bytes.Hold(confirm.size)
	if confirm.destination == toTarget {
		if err := l.forward(limits.Forwarding, &m, confirm); err != nil {
			confirm.Confirmed(nil, err)
		}
		return
	}
	vhost := l.name().VHost
	publish := func(ifUnrouted error) {
		letter, err := l.deadLetter(&m.message, d.Reason, limits)
		routed, cause := false, ifUnrouted
		cycles := func(queue string) bool {
			if !letter.Cycles(queue) {
				return false
			}
			cause = errCycle
			return true
		}
		if err == nil {
			confirm.exhausted = letter.ExceededDeliveryLimit()
			routed, err = l.s.publisher.Route(vhost, &letter.Message, cycles, confirm, d.Number)
		}
		if !routed {
			// Unroutable messages would pile up and block forwarding, so send them to the queue's own dead-letter
			// queue.
			if limits.Forwarding != nil {
				confirm.destination = toOwnQueue
			}
			confirm.Confirmed(nil, errors.Join(err, cause))
		}
	}
	if !limits.OwnDLQ || l.s.Node.Image().Queue(vhost, *limits.DeadLetterKey) != nil {
		publish(errNoRoute)
		return
	}
	l.s.Go(func() { // the declaration may be slow, and must not block the queue's other work
		ifUnrouted := errNoRoute
		if _, err := l.s.topology.Ensure(vhost, *limits.DeadLetterKey, nil); err != nil {
			ifUnrouted = fmt.Errorf("the dead-letter queue '%s' cannot be declared: %w", *limits.DeadLetterKey, err)
		}
		publish(ifUnrouted)
	})
}

// deadLetterRefused dead-letters the messages that a full queue with reject-publish-dlx has refused. Their publishers
// receive a nack, so each message is tried only once, and is dropped if too many bytes are in flight.
func (l *Leadership) deadLetterRefused(b record.Batch) {
	limits := l.maintenance.limits.Load()
	if limits == nil || !limits.DeadLetterRejected || !limits.DeadLetters {
		return
	}
	parser := l.parser()
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // already validated
		m := parser.Parse(r)
		if l.republisher.bytes.Held() >= maxInFlightBytes {
			return false
		}
		if letter, err := l.deadLetter(&m, ledger.ReasonMaxLength, limits); err == nil {
			size := refusedConfirmer{&l.republisher, inFlightSize(&m)}
			l.republisher.bytes.Hold(size.bytes)
			if routed, _ := l.s.publisher.Route(l.name().VHost, &letter.Message, letter.Cycles, size, 0); !routed {
				size.Confirmed(nil, nil)
			}
		}
		return true
	})
}

// inFlightSize estimates the memory that a republished message needs.
func inFlightSize(m *message.Message) int64 { return int64(m.Size() + 1<<10) }

// refusedConfirmer releases the in-flight bytes of a refused message. It ignores the outcome.
type refusedConfirmer struct {
	republisher *republisher
	bytes       int64
}

func (r refusedConfirmer) Confirmed([]uint64, error) { r.republisher.bytes.Done(r.bytes) }

// name returns the virtual host and the name of the queue. It does not ask the metadata, because messages may still be
// on their way when the queue is deleted.
func (l *Leadership) name() meta.QueueName {
	if l.declared != nil {
		return l.declared.Key()
	}
	return meta.QueueName{VHost: meta.DefaultVHost, Name: l.queue}
}

func (l *Leadership) deadLetter(
	m *message.Message, reason ledger.Reason, limits *options.Queue,
) (*deadletter.Letter, error) {
	now, _ := l.s.Clock()
	return deadletter.New(m, deadletter.Death{
		Queue: l.name().Name, Reason: reason, Time: time.UnixMilli(now), Exchange: limits.DeadLetterExchange, Key: limits.DeadLetterKey,
	})
}

var (
	errNoRoute = errors.New("queue: the dead-lettered message is unroutable")
	errCycle   = errors.New("queue: the dead-lettered message is unroutable, because it has been in its target before")
)

// destination is where a message is republished. A queue tries its destinations in this order.
type destination int

const (
	toTarget   destination = iota // forward the message
	toExchange                    // dead-letter it to the dead-letter exchange
	toOwnQueue                    // dead-letter it to the queue's own dead-letter queue
)

// republication is the state of republishing one message, across all attempts. The attempts are sequential.
type republication struct {
	l           *Leadership
	limits      *options.Queue
	delivery    ledger.Delivery
	end         int64
	size        int64       // the bytes that this message has added to republisher.bytes
	bodyBytes   int64       // what the message counts against x-max-length-bytes
	destination destination // where the current attempt sends the message
	exhausted   bool        // the message has exceeded a delivery limit, here or in an earlier queue

	storedIn sync.Map // the IDs of the target topics that have stored the message; retries skip them
}

// targetConfirmer records that one of several targets has stored a message.
type targetConfirmer struct {
	all      message.Confirmer
	storedIn *sync.Map
	topic    meta.TopicID
}

// Confirmed is called by the target's producer.
func (c targetConfirmer) Confirmed(tags []uint64, err error) {
	if err == nil {
		c.storedIn.Store(c.topic, nil)
	}
	c.all.Confirmed(tags, err)
}

// ForTarget implements message.RetryConfirmer.
func (c *republication) ForTarget(target [16]byte, all message.Confirmer) message.Confirmer {
	if _, ok := c.storedIn.Load(meta.TopicID(target)); ok {
		return nil
	}
	return targetConfirmer{all, &c.storedIn, target}
}

// Confirmed settles the message or schedules a retry. Forwarding is always retried, and falls back to dead-lettering if
// it can never succeed.
func (c *republication) Confirmed(_ []uint64, err error) {
	c.l.republisher.bytes.Done(c.size)
	switch {
	case c.destination == toTarget && err == nil:
		c.l.s.Counters.Forwarded.Add(1)
	case c.destination == toTarget:
		if errors.Is(err, errNoTarget) || errors.Is(err, rpc.ErrTooLarge) {
			c.destination = toExchange
			c.storedIn.Clear() // no target has the dead-lettered form of the message yet
		} else {
			c.noteStall(err)
		}
		c.retry()
		return
	case err == nil:
		c.l.s.Counters.DeadLettersStored.Add(1)
	default:
		c.deadLetterFailed(err)
		return
	}
	c.settle()
}

// deadLetterFailed decides what becomes of a dead-lettered message that its targets have not accepted.
func (c *republication) deadLetterFailed(err error) {
	l := c.l
	mayDrop := !c.limits.DefaultLimit || c.delivery.Reason != ledger.ReasonDeliveryLimit

	// A temporary queue would leave a durable one behind, and a %DLQ% queue could start an endless chain of them.
	hasOwnDLQ := !l.temporary && !strings.HasPrefix(l.name().Name, options.DLQPrefix)

	// As in RabbitMQ, a cycle drops the message. It is kept if a delivery limit, which may be a default, has led to it.
	cycles := errors.Is(err, errCycle) && (!c.exhausted || !hasOwnDLQ)

	switch {
	case l.mirrored(): // a reversal has closed the targets too, and the other cluster continues with the message
	case c.limits.AtLeastOnce || errors.Is(err, rules.ErrNoKey):
	case mayDrop && cycles:
		l.countDropped(drops.DeadLetterCycle, 1)
		c.settle()
		return
	case mayDrop && c.limits.AtMostOnce:
		l.countDropped(drops.DeadLetterRefused, 1)
		c.settle()
		return
	case hasOwnDLQ && !errors.Is(err, rpc.ErrUnknownOutcome):
		c.destination = toOwnQueue
		l.s.Go(c.again)
		return
	case !hasOwnDLQ && mayDrop && c.settleIfTooManyWait():
		l.countDropped(drops.DeadLetterRefused, 1)
		return
	}
	c.noteStall(err)
	c.retry()
}

// settleIfTooManyWait settles the message if the dead-lettered messages that wait in its queue exceed a length limit of
// that queue. Their sizes are estimated from this message.
func (c *republication) settleIfTooManyWait() (settled bool) {
	b := &c.l.republisher
	c.l.View(func(state *ledger.Ledger) {
		b.mu.Lock()
		defer b.mu.Unlock()
		waiting := state.Dead() - b.leaving
		settled = (c.limits.MaxLength >= 0 && waiting > c.limits.MaxLength) ||
			(c.limits.MaxBytes >= 0 && waiting*c.bodyBytes > c.limits.MaxBytes)
		if settled {
			c.markDoneLocked()
		}
	})
	if settled {
		c.endStall()
	}
	return settled
}

func (c *republication) retry() { time.AfterFunc(republishRetry, func() { c.l.s.Go(c.again) }) }

// again makes the next attempt, with the options that the queue has by then.
func (c *republication) again() {
	assigned := false
	c.l.View(func(state *ledger.Ledger) {
		state.EachUnacked(ledger.Republisher, c.delivery.Number-1, func(d ledger.Delivery) bool {
			assigned = d.Number == c.delivery.Number
			return false
		})
	})

	switch limits := c.l.maintenance.limits.Load(); {
	case limits == nil:
	case !assigned: // the queue has been a standby meanwhile
		c.settle()
	case limits.NoRepublish:
		c.retry()
	default:
		c.l.republish(limits, c)
	}
}

func (c *republication) settle() {
	c.endStall()
	b := &c.l.republisher
	b.mu.Lock()
	defer b.mu.Unlock()
	c.markDoneLocked()
}

// markDoneLocked has the message's settlement logged. The caller holds republisher.mu.
func (c *republication) markDoneLocked() {
	b, n := &c.l.republisher, c.delivery.Number
	b.leaving++
	if last := len(b.done) - 1; last >= 0 && b.done[last].Last+1 == n {
		b.done[last].Last = n
	} else {
		b.done = append(b.done, ledger.Range{First: n, Last: n})
	}
	if !b.logging {
		b.logging = true
		c.l.s.Go(c.l.settleRepublished)
	}
}

// settleRepublished logs the settlement of republished messages until none is left.
func (l *Leadership) settleRepublished() {
	b := &l.republisher
	for {
		b.mu.Lock()
		done := b.done
		b.done = nil
		if len(done) == 0 || l.ctx.Err() != nil {
			b.logging = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		var count int64
		var commands []ledger.Command
		for some := range slices.Chunk(done, ledger.MaxRanges) {
			commands = append(commands, ledger.Command{Kind: ledger.Settle, Ranges: some})
		}
		for _, r := range done {
			count += int64(r.Last - r.First + 1)
		}
		if l.propose(&proposal{commands: commands}) != nil {
			b.mu.Lock()
			b.done = append(done, b.done...)
			b.mu.Unlock()
			if l.s.Sleep(republishRetry) != nil {
				return
			}
			continue
		}
		b.mu.Lock()
		b.leaving -= count
		b.mu.Unlock()
		b.inFlight.Add(-count)
		l.schedule(0) // more messages may be waiting
	}
}

// errNoTarget means that a message that is to be forwarded has no target.
var errNoTarget = errors.New("queue: the forwarded message is unroutable")

// forward publishes a message that is due or committed, with the key and headers of its record. If forward returns an
// error, the confirmer is not called.
func (l *Leadership) forward(f *options.Forwarding, from *stored, c message.Confirmer) (err error) {
	vhost, m := l.name().VHost, &message.Message{}
	*m = from.message
	var to []router.Target
	if l.brokerOnly {
		to = l.s.namedTarget(m)
		if to == nil && !l.republisher.warnedOfTopic.Swap(true) {
			l.s.Log.Warn("Committed half messages become dead letters, because their topic was deleted or replaced: "+
				"deliver them with `balsa queue redrive --to TOPIC`", "queue", l.name().Name)
		}
	} else if f.Exchange == "" {
		to = l.s.queueTarget(vhost, *f.Key)
		if m.Exchange == "" {
			m.RoutingKey = *f.Key
		}
	} else {
		m.Exchange = f.Exchange
		if f.Key != nil {
			m.RoutingKey = *f.Key
		}
		if to, err = router.RouteLetter(l.s.Node.Image(), vhost, m, nil); err != nil {
			return errors.Join(errNoTarget, err)
		}
		to = slices.DeleteFunc(to, forwards) // another forwarding queue could form an endless loop
	}
	// The message stays marked as dead-lettered, so that the next queue can also detect cycles.
	if m.Letter {
		letter := deadletter.Of(m)
		to = slices.DeleteFunc(to, func(t router.Target) bool { return t.Topic.Queue != nil && letter.Cycles(t.Topic.Queue.Name) })
	}
	to = slices.DeleteFunc(to, holdsRegistry)
	if len(to) == 0 {
		return errNoTarget
	}
	if from.key != nil {
		for i := range to {
			to[i].Key, to[i].Keyed = string(from.key), true
		}
	}
	// See validate.FixedTarget. A half message is checked again, because odd headers can make it pass for a decision.
	validated := l.brokerOnly || (f.Exchange == "" && !l.half)
	if !validated && !m.Letter {
		if err := l.checkForwarded(to, m); err != nil {
			return err
		}
	}
	if due := from.message.StoredDelay(from.time, true); due > 0 {
		// A Kafka client gave a relative delay, which must not start again at the target.
		if m.StoredDelay(from.time, false) != due {
			m = m.With(message.HeaderDeliverAt, due)
		}
		if now, trusted := l.clock(); l.half && (due > now || !trusted) {
			m.Delayed = true
			if err := l.s.topology.RedirectDelayed(vhost, to); err != nil {
				return err
			}
		}
	}
	l.s.sendForwarded(to, from.key, m, c)
	return nil
}

// queueTarget returns the named queue or stream as the only target. It returns nil if the queue is missing or is itself
// a forwarding queue. It bypasses the default exchange, which would also route by the header CC, to queues for which no
// permission was checked.
func (s *Leaders) queueTarget(vhost, name string) []router.Target {
	t := s.Node.Image().Queue(vhost, name)
	if t == nil || t.Queue.Forwards() {
		return nil
	}
	return []router.Target{{Topic: t}}
}

func forwards(t router.Target) bool { return t.Topic.Queue.Forwards() }
