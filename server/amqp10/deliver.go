package amqp10

import (
	"math"
	"slices"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
)

// This file runs on the writer goroutine.

// Pending implements amqpconn.FrontEnd.
func (c *conn) Pending(deliver bool) bool { return deliver && len(c.awake) > 0 }

// Collect implements amqpconn.FrontEnd.
func (c *conn) Collect(b []byte, deliver bool) []byte {
	if deliver {
		c.round, c.awake = c.awake, c.round
	}
	return b
}

// AppendDeliveries implements amqpconn.FrontEnd.
func (c *conn) AppendDeliveries(b []byte) []byte {
	for i, o := range c.round {
		if i > 0 && len(b) >= amqpconn.WriteAt {
			c.locked(func() { c.awake = slices.Insert(c.awake, 0, c.round[i:]...) })
			break
		}
		b = o.deliver(b)
	}
	clear(c.round)
	c.round = c.round[:0]
	if cap(c.encoded) > keepScratch {
		c.encoded = nil
	}
	return b
}

// turn is the state of a link at the start of deliver.
type turn struct {
	credit         int
	room           int // how many messages the session can take
	regrant, drain bool
}

// beginTurn marks the link as busy, unless it is closing.
func (o *outgoing) beginTurn() (t turn, ok bool) {
	o.c.Mu.Lock()
	defer o.c.Mu.Unlock()
	if o.closing {
		return t, false
	}
	t = turn{credit: int(min(o.credit, math.MaxInt32)), regrant: o.regrant, drain: o.drain}
	if o.s.holder == nil {
		t.room = int(min(o.s.window, amqpconn.TakeAtOnce))
	}
	o.s.stalled = o.s.stalled || t.room == 0
	o.awake, o.regrant = false, false // cleared before Take, so that a later delivery wakes the link again
	o.busy.Add(1)
	return t, true
}

// deliver appends the messages that the link's credit and the session's window allow.
func (o *outgoing) deliver(b []byte) []byte {
	t, ok := o.beginTurn()
	if !ok {
		return b
	}
	defer o.busy.Done()
	if len(o.taken) > t.credit && o.consumer != nil { // the client has taken credit back
		for _, d := range o.taken[t.credit:] {
			o.consumer.Settle(queue.Released, d.Number)
		}
		o.taken = o.taken[:t.credit]
	}
	if t.regrant {
		o.source.Grant(max(t.credit-len(o.taken), 0), t.drain)
	}
	more := len(o.taken) > 0
	if limit := min(t.credit, t.room); limit > 0 && !more {
		o.taken = o.source.Take(limit)
		more = len(o.taken) == limit
	}
	drained := t.drain && o.source.Drained()
	o.c.locked(func() {
		b = o.appendTakenLocked(b)
		o.answerDrainLocked(drained)
		if more && t.room > 0 && o.credit > 0 {
			o.wakeLocked()
		}
	})
	if len(o.presettled) > 0 {
		o.consumer.Settle(queue.Acked, o.presettled...)
		o.presettled = o.presettled[:0]
	}
	return b
}

func (o *outgoing) appendTakenLocked(b []byte) []byte {
	c, s := o.c, o.s
	if s.holder != nil && s.holder != o {
		return b
	}
	// Flow frames that were queued meanwhile have the counters from before these transfers.
	b, c.Out = append(b, c.Out...), c.Out[:0]
	now, before := time.Since(c.Started), o.count
	for s.window > 0 && !o.closing && (len(o.rest) > 0 || o.beginMessageLocked(now)) {
		n := min(len(o.rest), c.FrameMax-wire.TransferOverhead)
		frames := min(len(o.rest)/n+1, int(min(s.window, math.MaxInt32)))
		b = slices.Grow(b, min(len(o.rest), frames*n)+frames*wire.TransferOverhead)
		o.current.More = n < len(o.rest)
		b = wire.AppendTransfer(b, s.channel, &o.current, o.rest[:n])
		o.rest = o.rest[n:]
		s.nextOutgoing++
		s.window--
	}
	if len(o.rest) > 0 {
		c.encoded = nil // the link keeps the buffer
	}
	if o.queue != "" {
		c.Metrics.Delivered.Add(float64(o.count - before))
	}
	o.holdLocked()
	return b
}

// beginMessageLocked encodes the next message into o.rest, and reports whether there is one.
func (o *outgoing) beginMessageLocked(now time.Duration) bool {
	if len(o.taken) == 0 || o.credit == 0 {
		return false
	}
	s, d := o.s, &o.taken[0]
	encoded := d.Message.Body
	if o.queue != "" {
		o.c.encoded = appendMessage(o.c.encoded[:0], d)
		encoded = o.c.encoded
	}
	if o.maxSize > 0 && uint64(len(encoded)) > o.maxSize {
		o.closeLocked(wire.Errorf(wire.MessageSizeExceeded,
			"a message of %d bytes is larger than the link's max-message-size of %d", len(encoded), o.maxSize))
		return false
	}
	switch {
	case o.consumer == nil:
	case o.settled:
		o.presettled = append(o.presettled, d.Number)
	default:
		s.unsettled.Push(delivery{Tag: s.nextDelivery, Number: d.Number, Consumer: o, At: now})
		o.held++
		s.watchOverdueLocked()
	}
	o.current = wire.Transfer{Handle: o.handle, ID: uint32(s.nextDelivery), Settled: o.settled}
	o.rest, o.taken = encoded, o.taken[1:]
	s.nextDelivery++
	o.count++
	o.credit--
	return true
}

func appendMessage(dst []byte, d *queue.Delivery) []byte {
	m := &d.Message
	converted := wire.Delivery{
		Stored:   wire.Stored{Properties: m.Properties, Body: m.Body, Sections: m.Sections},
		Exchange: m.Exchange, RoutingKey: m.RoutingKey, Redelivered: d.Count > 1, Failures: d.Failed,
	}
	return converted.Append(dst)
}

// holdLocked charges the messages that were taken but not sent to the memory budget. While they wait for the window,
// the session's other links take none.
func (o *outgoing) holdLocked() {
	unsent := len(o.taken) > 0 || len(o.rest) > 0
	if unsent && o.uncharge == nil {
		size := len(o.rest)
		for i := range o.taken {
			size += o.taken[i].Message.Size()
		}
		o.uncharge = o.c.Net.Delivering(size)
	} else if !unsent {
		if o.uncharge != nil {
			o.uncharge()
		}
		o.taken, o.rest, o.uncharge = nil, nil, nil
	}
	if s := o.s; len(o.rest) > 0 || (unsent && o.credit > 0) {
		s.holder = o
	} else if s.holder == o {
		s.holder = nil
		s.resumeLocked()
	}
}

// answerDrainLocked ends a drain whose messages are all sent, by using up the remaining credit.
func (o *outgoing) answerDrainLocked(drained bool) {
	complete := o.credit == 0 || (drained && len(o.taken) == 0)
	if !o.drain || !complete || o.regrant || o.closing || len(o.rest) > 0 {
		return
	}
	o.count += o.credit
	o.credit = 0
	o.sendFlowLocked()
	o.drain, o.regrant = false, true
	o.wakeLocked()
}
