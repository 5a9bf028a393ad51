package amqp10test

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
)

// The outcomes of a message that was not accepted.
var (
	ErrReleased = errors.New("released")
	ErrRejected = errors.New("rejected")
)

func outcomeOf(state wire.Value) error {
	switch kind, fields := state.Descriptor(); kind {
	case wire.DescribesAccepted:
		return nil
	case wire.DescribesRejected:
		return fmt.Errorf("%w: %w", ErrRejected, errorOf(fields.Field(0)))
	}
	return ErrReleased
}

// Link is a sending or receiving link.
type Link struct {
	Inbox    []Delivery // what has arrived; the test removes it
	Draining bool       // a drain is not answered yet

	c            *Client
	receiver     bool
	handle       uint32
	count, limit uint32 // the delivery count, and its value at which the credit is used up
	parts        []byte
	err          error // why the broker has detached the link
}

// Delivery is a message that has arrived.
type Delivery struct {
	wire.Message
	ID          uint32
	Redelivered bool
}

// Sender attaches a link to a target, which is anonymous if the address is empty.
func (c *Client) Sender(address string) (*Link, error) { return c.attach(address, false) }

// Receiver attaches a link without credit. Like that of a sender, its name is the address.
func (c *Client) Receiver(address string) (*Link, error) { return c.attach(address, true) }

func (c *Client) attach(address string, receiver bool) (*Link, error) {
	l, t := &Link{c: c, receiver: receiver, handle: uint32(len(c.links))}, wire.Terminus{Address: address}
	c.links = append(c.links, l)
	a := wire.Attach{Name: address, Handle: l.handle, Receiver: receiver, Source: t.Source(), Target: t.Target()}
	c.send(a.Encode())
	if err := c.expect(wire.DescribesAttach); err != nil {
		return nil, err
	}
	a, err := wire.ReadAttach(c.last.Fields)
	if a.Source.IsNull() && a.Target.IsNull() {
		return nil, l.Wait()
	}
	return l, err
}

// Await reads frames until done returns true or the link ends. After os.ErrDeadlineExceeded, the link is still usable.
func (l *Link) Await(limit time.Duration, done func() bool) error {
	err := l.c.await(limit, func() bool { return l.err != nil || done() })
	return cmp.Or(l.err, err)
}

// Wait returns the error with which the broker ends the link.
func (l *Link) Wait() error { return l.Await(patience, func() bool { return false }) }

func (l *Link) flow(w *wire.Flow) {
	if !l.receiver {
		l.limit = w.DeliveryCount + w.Credit
	} else if w.Drain && w.DeliveryCount == l.limit {
		l.count, l.Draining = l.limit, false
	}
}

func (l *Link) transfer(t *wire.Transfer, payload []byte) error {
	if l.count == l.limit {
		return errors.New("a transfer exceeds the link's credit")
	}
	l.parts = append(l.parts, payload...)
	if t.More {
		return nil
	}
	const firstAcquirer = 3
	first, _, _ := wire.ReadValue(l.parts)
	_, header := first.Descriptor()
	d := Delivery{ID: t.ID, Redelivered: !header.Field(firstAcquirer).IsTrue()}
	err := d.Read(l.parts)
	l.Inbox, l.parts = append(l.Inbox, d), nil
	l.count++
	return err
}

// CanPost reports whether the link has credit, and the session's window has room for a message of this size.
func (l *Link) CanPost(size int) bool {
	frames := size/(frameMax-wire.TransferOverhead) + 1
	return l.count != l.limit && int(l.c.sendLimit-l.c.sent) >= frames
}

// Post waits for credit and for the session's window, and sends a message. Its outcome goes to Client.Outcome.
func (l *Link) Post(message []byte) error {
	if err := l.Await(patience, func() bool { return l.count != l.limit }); err != nil {
		return err
	}
	t, rest := wire.Transfer{Handle: l.handle, ID: l.c.nextID}, len(message)
	for part := range slices.Chunk(message, frameMax-wire.TransferOverhead) {
		if err := l.Await(patience, func() bool { return l.c.sent != l.c.sendLimit }); err != nil {
			return err
		}
		rest -= len(part)
		t.More = rest > 0
		l.c.write(wire.AppendTransfer(nil, 0, &t, part))
		l.c.sent++
	}
	l.c.nextID++
	l.count++
	return nil
}

// Send sends a message, and returns nil if it is accepted. It replaces Client.Outcome.
func (l *Link) Send(message []byte) (outcome error) {
	own, settled := l.c.nextID, false
	l.c.Outcome = func(id uint32, err error) { settled, outcome = id == own, err }
	err := l.Post(message)
	if err == nil {
		err = l.Await(patience, func() bool { return settled })
	}
	return cmp.Or(err, outcome)
}

// Grant sets a receiver's credit. It must not lower it.
func (l *Link) Grant(credit int, drain bool) {
	l.limit, l.Draining = l.count+uint32(credit), drain
	w := wire.Flow{
		NextIncomingID: l.c.received, IncomingWindow: math.MaxInt32, NextOutgoingID: l.c.sent, OutgoingWindow: math.MaxInt32,
		HasLink: true, Handle: l.handle, DeliveryCount: l.count, Credit: uint32(credit), Drain: drain,
	}
	l.c.send(w.Encode())
}

// Receive waits for the next message. It grants credit for it if necessary.
func (l *Link) Receive() (d Delivery, err error) {
	if len(l.Inbox) == 0 && l.count == l.limit {
		l.Grant(1, false)
	}
	if err = l.Await(patience, func() bool { return len(l.Inbox) > 0 }); err == nil {
		d, l.Inbox = l.Inbox[0], l.Inbox[1:]
	}
	return d, err
}

// Drain returns the messages that are available now.
func (l *Link) Drain(credit int) (list []Delivery, err error) {
	l.Grant(credit, true)
	err = l.Await(patience, func() bool { return !l.Draining })
	list, l.Inbox = l.Inbox, nil
	return list, err
}

// Settle sends the outcome of a delivery.
func (l *Link) Settle(id uint32, outcome wire.Value) {
	d := wire.Disposition{Receiver: true, First: id, Last: id, Settled: true, State: outcome}
	l.c.write(wire.AppendDisposition(nil, 0, &d))
}

// Publish sends the sections of one message on a new link.
func (c *Client) Publish(address string, sections ...[]byte) error {
	l, err := c.Sender(address)
	if err != nil {
		return err
	}
	return l.Send(slices.Concat(sections...))
}

// Manage sends a management request, and returns an error unless it succeeds. A client can call it only once.
func (c *Client) Manage(method, path string, body any) error {
	const address = "/management"
	replies, err := c.Receiver(address)
	if err != nil {
		return err
	}
	properties := wire.Append(nil, wire.Composite(wire.DescribesProperties, "1", nil, path, method, "$me"))
	if err := c.Publish(address, properties, Section(wire.DescribesAMQPValue, body)); err != nil {
		return err
	}
	reply, err := replies.Receive()
	if status := reply.Properties[wire.Subject].Text(); err == nil && !strings.HasPrefix(status, "2") {
		return fmt.Errorf("status %s: %s", status, reply.Value().Text())
	}
	return err
}

// Section encodes one section of a message.
func Section(kind wire.Descriptor, v any) []byte {
	return wire.Append(nil, wire.Described{Descriptor: kind, Value: v})
}

// Data encodes a body.
func Data(body []byte) []byte { return Section(wire.DescribesData, body) }

// To encodes the properties of a message for an anonymous link.
func To(address string) []byte {
	return wire.Append(nil, wire.Composite(wire.DescribesProperties, nil, nil, address))
}

// Modified encodes the outcome that requeues a message with an annotation.
func Modified(failed bool, key wire.Symbol, value any) wire.Value {
	return wire.Append(nil, wire.Composite(wire.DescribesModified, failed, false, wire.Map{key, value}))
}
