package amqp10

import (
	"bytes"
	"math"
	"slices"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
)

// This file runs on the writer goroutine.

// Pending implements amqpconn.FrontEnd.
func (c *conn) Pending() bool { return len(c.awake) > 0 }

// Collect implements amqpconn.FrontEnd.
func (c *conn) Collect(b []byte) []byte {
	c.round = append(c.round, c.awake...)
	clear(c.awake)
	c.awake = c.awake[:0]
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

// Written implements amqpconn.FrontEnd. It acknowledges the deliveries that were sent settled.
func (c *conn) Written() {
	for _, o := range c.presettling {
		o.consumer.Settle(queue.Acked, o.presettled...)
		c.locked(func() {
			o.presettled = o.presettled[:0]
			c.Changed.Broadcast()
		})
	}
	c.presettling = nil
}

// turn is the state of a link at the start of deliver.
type turn struct {
	credit         int
	regrant, drain bool
}

// beginTurn marks the link as busy, unless it is closing.
func (o *outgoing) beginTurn() (t turn, ok bool) {
	o.c.Mu.Lock()
	defer o.c.Mu.Unlock()
	if o.closing {
		return t, false
	}
	t = turn{int(min(o.usableCreditLocked(), math.MaxInt32)), o.regrant, o.drain}
	o.awake, o.regrant = false, false // cleared before Take, so that a later delivery wakes the link again
	o.busy.Add(1)
	return t, true
}

// deliver appends the messages that the link's credit and the session's window allow. The window counts frames, so it
// takes one message at a time: a message that waited here could meanwhile go to another consumer (rule Q3).
func (o *outgoing) deliver(b []byte) []byte {
	c := o.c
	c.delivering.Lock()
	defer c.delivering.Unlock()
	t, ok := o.beginTurn()
	if !ok {
		return b
	}
	defer o.busy.Done()
	if t.regrant {
		o.source.Grant(t.credit, t.drain)
	}
	if err := o.loadRest(); err != nil {
		o.fail(err)
		return b
	}

	var room bool
	c.locked(func() { b, room = o.appendRestLocked(b) })
	now, sent := c.ConsumerTime(), 0
	for ; room; sent++ {
		if sent > 0 && len(b) >= amqpconn.WriteAt {
			o.wake()
			break
		}
		taken := o.source.Take(1)
		if len(taken) == 0 {
			break
		}
		encoded := o.encode(&taken[0])
		if o.maxSize > 0 && uint64(len(encoded)) > o.maxSize {
			o.refuseOversized(taken[0].Number, len(encoded))
			break
		}
		c.locked(func() {
			o.beginMessageLocked(taken[0].Number, encoded, now)
			b, room = o.appendRestLocked(b)
		})
	}
	if o.queue != "" {
		c.Metrics.Delivered.Add(float64(sent))
	}
	if t.drain && o.later == nil && (sent == t.credit || o.source.Drained()) {
		c.locked(o.answerDrainLocked)
	}
	return b
}

// loadRest gets the next frames of a message that has waited for the window. They may be in a file, so no lock is held.
func (o *outgoing) loadRest() error {
	if o.later == nil {
		return nil
	}

	// The window cannot shrink before these frames are appended, because the caller holds conn.delivering.
	c := o.c
	perFrame := c.FrameMax - wire.TransferOverhead
	frames := amqpconn.WriteAt/perFrame + 1
	c.locked(func() { frames = int(min(uint32(frames), o.s.window)) })
	if frames == 0 {
		return nil
	}

	rest := make([]byte, min(frames*perFrame, o.later.Len()))
	if err := o.later.Next(rest); err != nil {
		return err
	}
	c.locked(func() { o.rest = rest })
	return nil
}

// refuseOversized closes a link that cannot receive its next message. The link is busy, so the queue gets this outcome
// before the link's other messages are requeued.
func (o *outgoing) refuseOversized(number uint64, size int) {
	o.fail(wire.Errorf(wire.MessageSizeExceeded,
		"a message of %d bytes is larger than the link's max-message-size of %d", size, o.maxSize))

	if o.consumer != nil {
		o.consumer.Settle(queue.Interrupted, number)
	}
}

func (o *outgoing) encode(d *queue.Delivery) []byte {
	if o.queue == "" {
		return d.Message.Body
	}
	o.c.encoded = appendMessage(o.c.encoded[:0], d)
	return o.c.encoded
}

func appendMessage(dst []byte, d *queue.Delivery) []byte {
	m := &d.Message
	converted := wire.Delivery{
		Properties: m.Properties, Body: m.Body, Sections: m.Sections,
		Exchange: m.Exchange, RoutingKey: m.RoutingKey, Redelivered: d.Count > 1, Failures: d.Failed,
	}
	return converted.Append(dst)
}

// beginMessageLocked makes a message the current one. If the link is closing, its source requeues the message.
func (o *outgoing) beginMessageLocked(number uint64, encoded []byte, now time.Duration) {
	if o.closing {
		return
	}
	s := o.s
	if o.consumer != nil && !o.settled {
		s.unsettled.Push(delivery{Tag: s.nextDelivery, Number: number, Consumer: o, At: now})
		o.held++
		s.watchOverdueLocked()
	}
	o.current = wire.Transfer{Handle: o.handle, ID: uint32(s.nextDelivery), Settled: o.settled}
	o.rest, o.number = encoded, number
	s.nextDelivery++
	o.count++
	o.credit--
}

// appendRestLocked appends as much of the current message as the window allows. It reports whether the link may begin
// another message.
func (o *outgoing) appendRestLocked(b []byte) (_ []byte, room bool) {
	c, s := o.c, o.s
	if o.closing {
		return b, false
	}
	// Flow frames that were queued meanwhile have the counters from before these transfers.
	b, c.Out = append(b, c.Out...), c.Out[:0]
	perFrame := c.FrameMax - wire.TransferOverhead
	if frames := min(uint32(len(o.rest)/perFrame+1), s.window); frames > 1 {
		b = slices.Grow(b, int(frames)*c.FrameMax)
	}
	for o.rest != nil && s.window > 0 {
		n := min(len(o.rest), perFrame)
		o.current.More = n < len(o.rest) || o.later.Len() > 0
		b = wire.AppendTransfer(b, s.channel, &o.current, o.rest[:n])
		o.rest = o.rest[n:]
		s.nextOutgoing++
		s.window--
		if !o.current.More {
			o.endMessageLocked()
		} else if len(o.rest) == 0 {
			o.rest = nil
		}
	}

	// What the window has no room for waits outside the connection, which can move it to a file.
	if o.rest != nil {
		s.holder = o
		o.later = c.Net.Hold(bytes.Clone(o.rest), nil)
		o.rest = nil
	}
	if s.window == 0 && s.windowOpened == nil {
		s.windowOpened = c.Net.WindowClosed()
	} else if s.window > 0 && s.holder == o {
		o.wakeLocked()
	}

	open := s.window > 0 && s.holder == nil
	s.stalled = s.stalled || !open
	return b, open && o.usableCreditLocked() > 0
}

func (o *outgoing) endMessageLocked() {
	if o.consumer != nil && o.settled {
		if len(o.presettled) == 0 {
			o.c.presettling = append(o.c.presettling, o)
		}
		o.presettled = append(o.presettled, o.number)
	}
	o.dropRestLocked()
}

// dropRestLocked frees the current message, and lets the session's other links continue.
func (o *outgoing) dropRestLocked() {
	o.rest = nil
	if s := o.s; s.holder == o {
		o.later.Close()
		o.later = nil
		s.holder = nil
		s.resumeLocked()
	}
}

// answerDrainLocked ends a drain by using up the remaining credit.
func (o *outgoing) answerDrainLocked() {
	if o.closing {
		return
	}
	o.count += o.credit
	o.credit = 0
	o.sendFlowLocked()
	o.drain, o.regrant = false, true
	o.wakeLocked()
}
