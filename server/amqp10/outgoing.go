package amqp10

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
)

// volatileQueue is the capability with which a dynamic source asks for direct replies.
const volatileQueue = "rabbitmq:volatile-queue"

// source supplies the messages of an outgoing link: a gateway.Link, or the replies to management requests.
type source interface {
	Grant(credit int, drain bool)
	Take(limit int) []queue.Delivery
	Drained() bool
	Close()
}

// outgoing is a link on which a client receives messages.
type outgoing struct {
	*link

	// These fields are written while the link opens.
	source   source
	consumer *gateway.Link // the source, if its deliveries must be settled
	queue    string        // empty for management replies
	settled  bool          // deliveries are settled when they are sent
	maxSize  uint64

	// The writer goroutine changes these fields, and holds the lock to do so.
	current    wire.Transfer
	number     uint64           // the queue's number of the current message
	rest       []byte           // the part of it that is sent next, or nil
	later      *listener.Unsent // what follows o.rest, while the link is session.holder
	presettled []uint64         // deliveries to acknowledge after the write

	// The connection's lock guards the fields below.
	awake    bool // the link waits for its turn
	regrant  bool // the source does not know the credit yet
	counting bool // the answer to an echo waits for the queue
	held     int  // unsettled deliveries
	pauses   int  // consumer timeouts whose overduePause has not passed
	parked   bool // the link gets nothing until the client responds
	progress progress
}

func (o *outgoing) open(request, reply *wire.Attach) error {
	o.settled, o.maxSize = request.SendMode == wire.SendSettled, request.MaxMessageSize
	from, err := wire.ReadTerminus(request.Source)
	switch {
	case err != nil:
	case from.Address == managementAddress:
		o.source, reply.Properties = &replies{bytes: &o.c.replyBytes}, paired
	default:
		if err = o.resolve(&from); err == nil {
			err = o.consume(&from, request.Properties)
		}
	}
	reply.Source = from.Source()
	return err
}

// resolve sets o.queue.
func (o *outgoing) resolve(from *wire.Terminus) error {
	switch {
	case isTopic(from):
		return errTopic
	case from.Dynamic && from.Capabilities.Has(volatileQueue):
		o.queue = queue.ReplyTo
		if !o.settled {
			return wire.Errorf(wire.InvalidField, "a volatile queue needs the sender settle mode 'settled'")
		}
		return nil
	case from.Dynamic:
		err := o.declareTemporary()
		o.queue, from.Address = o.temporary, wire.QueueAddress(o.temporary)
		return err
	}
	d, err := parseAddress(from.Address)
	if err == nil && (d.exchange != "" || d.key == queue.ReplyTo) {
		return wire.Errorf(wire.InvalidField, "the source %.100q is not a queue or a stream", from.Address)
	}
	o.queue = d.key
	return err
}

func (o *outgoing) consume(from *wire.Terminus, properties wire.Value) error {
	c := o.c
	k := queue.Consume{
		VHost: c.VHost, Queue: o.queue, Tag: label(o.name), NoAck: o.settled,
		Arguments: fieldtable.Table{}, Wake: o.wake, Cancelled: o.fail,
	}
	if priority, ok := properties.Get("rabbitmq:priority").Int(); ok {
		k.Arguments["x-priority"] = priority
	}

	// The following errors reveal the type of the queue, so they are only for a client that may read it.
	if o.queue != queue.ReplyTo {
		if err := c.Session.Authorize("attach", auth.OnQueue(kmsg.ACLOperationRead, c.VHost, o.queue)); err != nil {
			return err
		}
	}
	q, exists := c.Queues.Queue(c.VHost, o.queue)
	stream := exists && !q.Topic.HasLedger()
	if exists && !stream && from.DistributionMode == "copy" {
		return wire.Errorf(wire.NotImplemented, "'%s' is a queue, and only streams can be browsed", o.queue)
	}
	if err := applyFilters(&k, from.Filters, exists && !stream); err != nil {
		return err
	}
	opened, err := c.Session.OpenLink(o.ctx, "attach", k)
	if err != nil {
		return err
	}
	o.source = opened
	if opened.Settles() {
		o.consumer = opened
	}
	if mailbox := opened.Mailbox(); mailbox != "" {
		from.Address = wire.QueueAddress(mailbox)
	}
	return nil
}

func (o *outgoing) startLocked() { o.wakeLocked() }

func (o *outgoing) flowLocked(w *wire.Flow) {
	credit := o.credit
	if w.HasCredit {
		credit = remaining(w.Credit, o.count-w.DeliveryCount)
	}

	// A client that asks for more messages is not hung.
	if credit > o.credit || w.Drain {
		o.parked = false
	}
	if credit != o.credit || w.Drain || o.drain {
		o.credit, o.drain, o.regrant = credit, w.Drain, true
		o.wakeLocked()
	}
}

// countAvailableLocked answers an echo with the number of messages in the queue, or without it if a leader is slow.
func (o *outgoing) countAvailableLocked() {
	if o.counting {
		return
	}
	o.counting = true
	o.echo = false

	o.c.spawn(func() {
		ctx, cancel := context.WithTimeout(o.ctx, amqpconn.FlushTime)
		defer cancel()
		available, known := o.consumer.Available(ctx)

		o.c.Mu.Lock()
		defer o.c.Mu.Unlock()
		o.counting = false
		if o.closing {
			return
		}

		state := o.stateLocked()
		if known {
			state.Available = wire.Append(nil, uint32(min(available, math.MaxUint32)))
		}
		o.s.sendFlowLocked(state)
		o.echoLocked() // The client may have asked again meanwhile.
	})
}

func (o *outgoing) wake() { o.c.locked(o.wakeLocked) }

func (o *outgoing) wakeLocked() {
	if o.activeLocked() && !o.awake {
		o.awake = true
		o.c.awake = append(o.c.awake, o)
		o.c.StartWriter()
	}
}

func (o *outgoing) close(outcome queue.Outcome) {
	var numbers []uint64
	o.c.locked(func() {
		o.dropRestLocked()
		for len(o.presettled) > 0 && !o.c.Ended { // these must not be requeued
			o.c.Changed.Wait()
		}
		if o.held > 0 {
			for _, d := range o.s.unsettled.TakeRange(nil, 0, math.MaxUint64, o) {
				numbers = append(numbers, d.Number)
			}
		}
	})
	if o.consumer == nil {
		if o.source != nil {
			o.source.Close()
		}
		return
	}
	o.consumer.Settle(outcome, numbers...)
	o.consumer.Close()
	if o.c.abandoned.Load() {
		return
	}
	ctx, cancel := o.c.FlushContext()
	defer cancel()
	_ = o.consumer.Flush(ctx) // after a timeout, the gateway still retries
}
