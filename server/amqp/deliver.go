package amqp

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
)

// writerRound holds the work of one iteration of the writer goroutine. No other goroutine uses it.
type writerRound struct {
	gets    []getReply
	awake   []*consumer
	noAck   []noAckRun // deliveries to acknowledge once they are written
	numbers []uint64
}

// noAckRun is a series of consecutive no-ack deliveries to one consumer.
type noAckRun struct {
	consumer *consumer
	count    int // how many entries of writerRound.numbers belong to it
}

// appendDeliveries appends the responses to basic.get and the deliveries of the consumers in r.awake. A consumer is
// scheduled again if it may have more deliveries, or if the buffer was full before its turn.
func (r *writerRound) appendDeliveries(c *conn, b []byte) []byte {
	for i := range r.gets {
		b = r.appendGot(b, &r.gets[i])
	}
	clear(r.gets)
	for i, k := range r.awake {
		if len(b) >= amqpconn.WriteAt {
			c.Mu.Lock()
			c.awake = append(c.awake, r.awake[i:]...)
			c.Mu.Unlock()
			break
		}
		b = r.take(k, b)
	}
	clear(r.awake)
	return b
}

// appendGot appends the responses to consecutive basic.get methods.
func (r *writerRound) appendGot(b []byte, g *getReply) []byte {
	k := g.consumer
	defer k.taken()
	tag := r.assignTags(k, g.List)
	if tag == 0 {
		return b
	}

	for i := range g.List {
		d := &g.List[i]
		ready := uint32(g.Ready) + uint32(len(g.List)-1-i)
		b = wire.AppendGetOk(b, k.ch.id, tag+uint64(i), d.Count > 1, d.Message.Exchange, d.Message.RoutingKey, ready)
		b = wire.AppendContent(b, k.ch.id, k.properties(d), d.Message.Body, k.ch.c.FrameMax)
	}
	return b
}

// take appends the deliveries that a consumer may get now.
func (r *writerRound) take(k *consumer, b []byte) []byte {
	c := k.ch.c
	c.Mu.Lock()
	k.awake = false // cleared before Take, so that a later delivery wakes the consumer again
	limit := k.credit(amqpconn.TakeAtOnce)
	if limit == 0 {
		c.Mu.Unlock()
		return b
	}
	// This extra count keeps a concurrent cancellation from closing the consumer while the writer has its messages.
	k.unsettled++
	c.Mu.Unlock()
	defer k.taken()
	ds := k.queue.Take(limit)
	if len(ds) == 0 {
		return b
	}
	tag := r.assignTags(k, ds)
	if tag == 0 {
		return b
	}
	for i := range ds {
		d := &ds[i]
		b = wire.AppendDeliver(b, k.ch.id, k.tag, tag+uint64(i), d.Count > 1, d.Message.Exchange, d.Message.RoutingKey)
		b = wire.AppendContent(b, k.ch.id, k.properties(d), d.Message.Body, c.FrameMax)
	}
	if len(ds) == limit {
		k.wake()
	}
	return b
}

// taken undoes an increment of k.unsettled that has kept the consumer open, as in writerRound.take.
func (k *consumer) taken() {
	k.ch.c.Mu.Lock()
	k.unsettled--
	k.unlockAndCloseIfDone()
}

// assignTags assigns delivery tags and returns the first tag. It returns 0 if the channel is closed, in which case the
// messages have already been requeued.
func (r *writerRound) assignTags(k *consumer, ds []queue.Delivery) (first uint64) {
	ch := k.ch
	ch.c.Mu.Lock()
	defer ch.c.Mu.Unlock()
	if ch.closed {
		return 0
	}
	first = ch.lastTag + 1
	now := ch.c.ConsumerTime()
	for i := range ds {
		ch.lastTag++
		if k.noAck {
			r.numbers = append(r.numbers, ds[i].Number)
		} else {
			ch.unacked.Push(delivery{Tag: ch.lastTag, Number: ds[i].Number, Consumer: k, At: now})
		}
	}
	k.unsettled += len(ds)
	if k.noAck {
		r.noAck = append(r.noAck, noAckRun{k, len(ds)})
		ch.unwritten += len(ds)
	} else {
		ch.checkOverdueBy(now + k.timeout)
		if !k.get {
			ch.delivered += len(ds)
		}
	}
	ch.c.Metrics.Delivered.Add(float64(len(ds)))
	return first
}

// settleNoAck acknowledges the no-ack deliveries that were written.
func (r *writerRound) settleNoAck() {
	numbers := r.numbers
	for _, u := range r.noAck {
		u.consumer.queue.Settle(queue.Acked, numbers[:u.count]...)
		numbers = numbers[u.count:]
		ch := u.consumer.ch
		ch.c.Mu.Lock()
		ch.unwritten -= u.count
		u.consumer.unsettled -= u.count
		ch.c.Changed.Broadcast()
		u.consumer.unlockAndCloseIfDone()
	}
	clear(r.noAck)
	r.noAck, r.numbers = r.noAck[:0], r.numbers[:0]
}

// properties returns the message's properties, with x-delivery-count if earlier deliveries have failed.
func (k *consumer) properties(d *queue.Delivery) []byte {
	if d.Failed == 0 || !k.addsDeliveryCount {
		return d.Message.Properties
	}
	p, err := wire.ReadProperties(d.Message.Properties)
	if err != nil {
		return d.Message.Properties
	}
	if p.Headers == nil {
		p.Headers = wire.Table{}
	}
	p.Headers["x-delivery-count"] = int64(d.Failed)
	return p.Append(nil)
}
