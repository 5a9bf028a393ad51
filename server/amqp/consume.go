package amqp

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// consumer is the state of a basic.consume, or of basic.get methods that found messages. The connection's lock guards
// the fields below the field `get`.
type consumer struct {
	ch        *channel
	tag       string
	queue     queue.Consumer // set before the consumer is active
	name      string         // the queue name
	noAck     bool
	exclusive bool
	get       bool
	// addsDeliveryCount is set if deliveries get the header x-delivery-count. As in RabbitMQ, only quorum queues (and queues with
	// x-retries) add it, because some clients cannot read it.
	addsDeliveryCount bool

	releasing  sync.WaitGroup // the releases that timedOut has begun
	ownTimeout time.Duration  // x-consumer-timeout of basic.consume; 0 if the queue's timeout applies
	timeout    time.Duration  // how long the client may leave a delivery unacknowledged

	prefetch  int  // the basic.qos value when the consumer began; 0 for no limit
	limit     int  // the prefetch passed to the queue: the lower of k.prefetch and ch.limit
	active    bool // consume-ok was sent, and the consumer gets messages
	awake     bool // the consumer is in output.awake, or will be added when it becomes active
	starved   bool // the channel's global prefetch has held back its deliveries
	stopped   bool // the consumer gets no more deliveries, and ends when all are settled
	unsettled int  // the number of unsettled deliveries
}

type (
	delivery = amqpconn.Delivery[consumer]
	unacked  = amqpconn.Unacked[consumer]
)

// wake makes the writer goroutine fetch the consumer's deliveries. It is the callback queue.Consume.Wake.
func (k *consumer) wake() {
	k.ch.c.Mu.Lock()
	k.wakeNow()
	k.ch.c.Mu.Unlock()
}

func (k *consumer) wakeNow() {
	if k.active && !k.awake {
		k.ch.c.awake = append(k.ch.c.awake, k)
		k.ch.c.StartWriter()
	}
	k.awake = true
}

// credit returns how many messages the consumer may receive now, limited by the argument `most`. The caller holds the
// lock.
func (k *consumer) credit(most int) int {
	if !k.active || k.ch.closed {
		return 0
	}
	if k.ch.limit == 0 || k.noAck {
		return most
	}
	room := max(0, k.ch.limit-k.ch.delivered)
	k.starved = room < most
	return min(most, room)
}

// wakeStarved wakes the consumers that the channel's global prefetch has blocked. The caller holds the lock.
func (ch *channel) wakeStarved() {
	if ch.limit > 0 && ch.delivered >= ch.limit {
		return
	}
	for _, k := range ch.consumers {
		if k.starved {
			k.starved = false
			k.wakeNow()
		}
	}
}

func (ch *channel) qos(m *wire.BasicQos) error {
	if m.PrefetchSize != 0 {
		return notImplemented("prefetch_size!=0")
	}
	if m.Global {
		ch.c.Mu.Lock()
		ch.limit = int(m.PrefetchCount)
		ch.wakeStarved()
		ch.c.Mu.Unlock()
		ch.limitConsumers()
	} else {
		ch.prefetch = int(m.PrefetchCount)
	}
	ch.c.send(ch.id, &wire.BasicQosOk{})
	return nil
}

func (ch *channel) consume(id wire.MethodID, m *wire.BasicConsume) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	if m.ConsumerTag == "" {
		m.ConsumerTag = "amq.ctag-" + uuid.NewString()
	}
	c := ch.c
	c.Mu.Lock()
	twice := ch.consumers[m.ConsumerTag] != nil
	k := &consumer{
		ch: ch, tag: m.ConsumerTag, name: name, noAck: m.NoAck, exclusive: m.Exclusive,
		prefetch: ch.prefetch,
	}
	k.limit = lower(ch.prefetch, ch.limit)
	c.Mu.Unlock()
	if twice {
		return notAllowed("attempt to reuse consumer tag '%s'", m.ConsumerTag)
	}
	if name == queue.ReplyTo && ch.mailbox != "" {
		return preconditionFailed("reply consumer already set")
	}
	ch.runAsync(id, func() error {
		opened, err := c.Session.Consume(c.Ctx, id.String(), queue.Consume{
			VHost: c.VHost, Queue: name, Tag: k.tag, Prefetch: k.limit, NoAck: k.noAck, Exclusive: m.Exclusive,
			Arguments: m.Arguments, Wake: k.wake, Cancelled: k.cancelled,
		})
		if err != nil {
			return err
		}
		k.queue = opened
		k.addsDeliveryCount, k.ownTimeout = c.countsFailures(name), options.TimeoutOf(m.Arguments[meta.ConsumerTimeout])
		k.refreshTimeout()
		ch.mailbox = cmp.Or(opened.Mailbox(), ch.mailbox)
		ch.reply(m.NoWait, &wire.BasicConsumeOk{ConsumerTag: k.tag})
		c.Mu.Lock()
		ch.consumers[k.tag], ch.open[k] = k, struct{}{}
		if k.stopped { // the queue has already cancelled the consumer
			ch.notifyCancelled(k)
		} else if k.active = true; k.awake {
			k.awake = false
			k.wakeNow()
		}
		c.Mu.Unlock()
		return nil
	})
	return nil
}

// lower returns the lower of two limits, where 0 means no limit.
func lower(a, b int) int {
	if a == 0 || (b > 0 && b < a) {
		return b
	}
	return a
}

// limitConsumers passes the channel's global prefetch to the queues. Each consumer gets the whole limit, because it is
// not known which queue has messages. If the queues together deliver more than the limit, the excess stays buffered on
// this broker.
func (ch *channel) limitConsumers() {
	c := ch.c
	c.Mu.Lock()
	var changed []*consumer
	for _, k := range ch.consumers {
		if limit := lower(k.prefetch, ch.limit); limit != k.limit && !k.noAck {
			k.limit = limit
			changed = append(changed, k)
		}
	}
	c.Mu.Unlock()
	for _, k := range changed {
		k.queue.Limit(k.limit)
	}
}

// cancelled is the callback queue.Consume.Cancelled. It runs if the queue was deleted or has refused the consumer, and
// if the client has lost its permission.
func (k *consumer) cancelled(error) {
	k.ch.c.Mu.Lock()
	defer k.ch.c.Mu.Unlock()
	k.stopped = true
	if k.ch.consumers[k.tag] == k {
		k.ch.notifyCancelled(k)
	}
}

// notifyCancelled removes a consumer, and sends basic.cancel if the client has the capability consumer_cancel_notify. The
// caller holds the lock.
func (ch *channel) notifyCancelled(k *consumer) {
	if wants, _ := ch.c.capabilities["consumer_cancel_notify"].(bool); wants {
		ch.c.sendNow(ch.id, &wire.BasicCancel{ConsumerTag: k.tag, NoWait: true})
	}
	delete(ch.consumers, k.tag)
	if ch.removeIfDone(k) {
		go k.close() // the queue engine may be calling this function with one of its locks held
	}
}

// removeIfDone removes k from the channel if k is stopped and all its deliveries are settled. The caller holds the
// lock. If the result is true, the caller must release the lock and then close k.queue.
func (ch *channel) removeIfDone(k *consumer) bool {
	if _, open := ch.open[k]; !open || !k.stopped || k.unsettled > 0 {
		return false
	}
	k.active = false
	delete(ch.open, k)
	return true
}

// close returns the remaining deliveries to the queue, as failed ones. The caller must not hold the lock.
func (k *consumer) close() {
	k.releasing.Wait()
	k.queue.Close()
}

// unlockAndCloseIfDone releases the connection's lock, and closes the consumer if removeIfDone has removed it.
func (k *consumer) unlockAndCloseIfDone() {
	done := k.ch.removeIfDone(k)
	k.ch.c.Mu.Unlock()
	if done {
		k.close()
	}
}

// cancel handles basic.cancel. The client can still settle the consumer's deliveries.
func (ch *channel) cancel(id wire.MethodID, m *wire.BasicCancel) {
	c := ch.c
	c.Mu.Lock()
	k := ch.consumers[m.ConsumerTag]
	delete(ch.consumers, m.ConsumerTag)
	if k != nil {
		k.active = false
	}
	c.Mu.Unlock()
	if k == nil {
		ch.reply(m.NoWait, &wire.BasicCancelOk{ConsumerTag: m.ConsumerTag})
		return
	}
	if k.name == queue.ReplyTo {
		ch.mailbox = ""
	}
	ch.runAsync(id, func() error {
		if err := k.queue.Cancel(c.Ctx); err != nil {
			return err
		}
		c.Mu.Lock()
		k.stopped = true
		k.unlockAndCloseIfDone()
		ch.reply(m.NoWait, &wire.BasicCancelOk{ConsumerTag: m.ConsumerTag})
		return nil
	})
}

// countsFailures reports whether the messages of a queue get the header x-delivery-count.
func (c *conn) countsFailures(name string) bool {
	q, _ := c.Queues.Queue(c.VHost, name)
	return q.Type == "quorum" || options.FlagsOf(q.Arguments).Retries
}

// settle handles basic.ack, basic.nack and basic.reject.
func (ch *channel) settle(tag uint64, multiple bool, o queue.Outcome) error {
	c := ch.c
	c.Mu.Lock()
	ds, ok := ch.unacked.Take(c.settling[:0], tag, multiple)
	c.Mu.Unlock()
	c.settling = ds
	if !ok {
		return preconditionFailed("unknown delivery tag %d", tag)
	}
	if ch.tx != nil {
		ch.tx.settled = append(ch.tx.settled, txOutcome{slices.Clone(ds), o})
		return nil
	}
	c.numbers = ch.settleWithQueues(ds, o, c.numbers[:0])
	return nil
}

// recover requeues all unacknowledged deliveries of the channel.
func (ch *channel) recover(requeue bool, reply any) error {
	if !requeue {
		return notImplemented("requeue=false")
	}
	if err := ch.settle(0, true, queue.Released); err != nil {
		return err
	}
	if reply != nil {
		ch.flushReturned()
		ch.c.send(ch.id, reply)
	}
	return nil
}

// settleWithQueues reports the outcome of deliveries to their queues. The argument `numbers` is a scratch buffer, which
// is returned for reuse.
func (ch *channel) settleWithQueues(ds []delivery, o queue.Outcome, numbers []uint64) []uint64 {
	for len(ds) > 0 {
		k := ds[0].Consumer
		numbers = numbers[:0]
		count := 0
		for ; len(ds) > 0 && ds[0].Consumer == k; ds = ds[1:] {
			count++
			if ds[0].Number != requeued {
				numbers = append(numbers, ds[0].Number)
			}
		}
		k.queue.Settle(o, numbers...)
		if o == queue.Rejected {
			ch.polling.expect()
		}
		if o != queue.Acked && !slices.Contains(ch.returned, k) {
			ch.returned = append(ch.returned, k)
		}
		ch.c.Mu.Lock()
		k.unsettled -= count
		if !k.get {
			ch.delivered -= count
			if ch.limit > 0 {
				ch.wakeStarved()
			}
		}
		k.unlockAndCloseIfDone()
	}
	return numbers
}

// queueName resolves an empty name to the last queue that the channel declared.
func (ch *channel) queueName(name string) (string, error) {
	if name == "" && ch.lastQueue == "" {
		return "", &wire.Error{Code: wire.NotFound, Text: "no previously declared queue"}
	}
	if name == "" {
		return ch.lastQueue, nil
	}
	return ch.c.cleanName(name), nil
}
