package amqp10

import (
	"errors"
	"slices"

	amqp091 "github.com/balsa-broker/balsa/protocol/amqp"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// tag identifies a published message to the gateway. It holds all that the outcome needs, so a link keeps no list.
//
//	size in KiB, rounded up (15 bits), settled by the client (1 bit), delivery ID (32 bits)
type tag uint64

const (
	settledTag tag = 1 << 32

	sizeShift = 33
	maxKiB    = 1<<15 - 1
)

func (t tag) id() uint32    { return uint32(t) }
func (t tag) settled() bool { return t&settledTag != 0 }
func (t tag) size() int64   { return int64(t>>sizeShift) << 10 }

func awaitsOutcome(t uint64) bool { return !tag(t).settled() }

// currentTag returns the tag of the current message.
func (in *incoming) currentTag() uint64 {
	t := tag(in.current.ID) | in.sizeTag
	if in.current.Settled {
		t |= settledTag
	}
	return uint64(t)
}

// publish publishes a complete message. An error closes the connection.
func (in *incoming) publish(payload []byte) error {
	c := in.c
	defer c.releaseScratch()

	t, routed := in.currentTag(), false
	err := in.convert(payload)
	if err == nil {
		routed, err = c.Publish(in.writer, &c.message, in, t)
	} else {
		c.Session.Discarded(len(payload))
	}
	if routed {
		return nil
	}

	if err == nil && tag(t).settled() { // the client gets no outcome
		in.writer.DropUnroutable(c.VHost, c.message.Exchange)
	}

	// No queue will answer. If the connection is ending, the message gets no outcome, and the client sends it again.
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if errors.Is(err, refusal.ErrIsolated) || (err != nil && c.WaitCtx.Err() != nil) {
		in.finishLocked([]uint64{t}, nil)
		return err
	}
	in.refuseLocked(t, err)
	return nil
}

// refuseLocked answers a message that was refused, or with a nil error one that is unroutable. A failure is never
// reported as released, which some clients take for success.
func (in *incoming) refuseLocked(t uint64, err error) {
	tags := []uint64{t}
	switch {
	case err == nil && (in.anonymous || in.to.exchange != "" || rpc.IsMailbox(in.to.key)):
		in.c.Metrics.Returned.Inc()
		in.finishLocked(tags, wire.Released)
	case err == nil: // The link stays attached, because a message that crossed the detach would get no outcome.
		in.rejectLocked(tags, in.errDeleted())
	default:
		in.rejectLocked(tags, err)
	}
}

// errDeleted returns the error for a link whose queue no longer exists.
func (in *incoming) errDeleted() error {
	return wire.Errorf(wire.ResourceDeleted, "%v", refusal.NoQueue(in.c.VHost, in.to.key))
}

// convert checks a message, and leaves its stored form in conn.message.
func (in *incoming) convert(payload []byte) (err error) {
	c := in.c
	var m wire.Message
	if err := m.Read(payload); err != nil {
		return err
	}
	if to := m.Properties[wire.To].Bytes(); in.anonymous && (len(to) == 0 || string(to) != in.address) {
		if len(to) == 0 {
			return wire.Errorf(wire.PreconditionFailed,
				"the link has no target address, so a message needs the property 'to'")
		}
		parsed, err := parseAddress(string(to))
		if err != nil {
			return err
		}
		in.address, in.to = string(to), parsed
	}
	if in.anonymous && isForTopic(&m, in.address) {
		return errTopic
	}
	if err := c.stored.Store(&m); err != nil {
		return err
	}
	c.message = message.Message{
		Exchange: in.to.exchange, RoutingKey: in.to.key,
		Properties: c.stored.Properties, Body: c.stored.Body, Sections: c.stored.Sections,
	}
	properties, err := amqp091.ScanProperties(c.message.Properties)
	if err != nil {
		return err
	}
	return message.CheckPublished(&properties, false)
}

// releaseScratch keeps an idle connection from holding on to its last message.
func (c *conn) releaseScratch() {
	c.message, c.stored.Body = message.Message{}, nil
	if cap(c.stored.Properties)+cap(c.stored.Sections) > keepScratch {
		c.stored = wire.Stored{}
	}
}

// Silent implements message.SilentConfirmer.
func (in *incoming) Silent(t uint64) bool { return tag(t).settled() }

// Confirmed implements queue.Confirmer.
func (in *incoming) Confirmed(tags []uint64, err error) {
	in.c.Mu.Lock()
	defer in.c.Mu.Unlock()
	switch {
	case err == nil:
		in.finishLocked(tags, wire.Accepted)
	case errors.Is(err, rpc.ErrUnknownOutcome): // AMQP has no such outcome, so the connection closes (safety rule 27)
		in.finishLocked(tags, nil)
		if slices.ContainsFunc(tags, awaitsOutcome) {
			go in.c.Stop(amqpconn.Forced(rpc.ErrUnknownOutcome.Text)) // it takes the lock
		}
	default:
		in.rejectLocked(tags, err)
	}
}

// rejectLocked rejects messages. A client that has settled a message learns of the error by losing its link. If the
// cause is temporary, such a message is just dropped, as it is without confirms in AMQP 0-9-1.
func (in *incoming) rejectLocked(tags []uint64, err error) {
	in.finishLocked(tags, in.rejection(err))

	temporary := errors.Is(err, rpc.ErrQueueFull) || refusal.KindOf(err) == refusal.Unavailable
	if !temporary && slices.ContainsFunc(tags, func(t uint64) bool { return tag(t).settled() }) {
		in.closeLocked(err)
	}
}

// rejection returns the outcome for a refused message. Without an error, the link is closing for the client's own
// reasons, and there is none.
func (in *incoming) rejection(err error) wire.Value {
	if err == nil {
		return nil
	}
	return wire.Append(nil, wire.Composite(wire.DescribesRejected, in.c.failure(err)))
}

// finish is finishLocked for the current message, which was not published.
func (in *incoming) finish(outcome wire.Value) {
	in.c.locked(func() { in.finishLocked([]uint64{in.currentTag()}, outcome) })
}

// finishLocked returns the credit of messages, and sends their outcome unless it is nil. Consecutive
// deliveries share a frame.
func (in *incoming) finishLocked(tags []uint64, outcome wire.Value) {
	d := wire.Disposition{Receiver: true, Settled: true, State: outcome}
	inRange := false
	for _, number := range tags {
		t := tag(number)
		in.s.unstored -= t.size()
		if t.settled() || outcome == nil || in.detachSent {
			continue
		}
		if inRange && (t.id() != d.Last+1 || t.id() == 0) { // some clients cannot handle a range that wraps around
			in.s.sendDispositionLocked(&d)
			inRange = false
		}
		if !inRange {
			d.First, inRange = t.id(), true
		}
		d.Last = t.id()
	}
	if inRange {
		in.s.sendDispositionLocked(&d)
	}
	in.pending -= uint32(len(tags))
	in.grantLocked()
	in.s.renewWindowLocked()
	in.c.Changed.Broadcast()
}
