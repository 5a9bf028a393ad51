package amqpclient

import (
	"bytes"
	"fmt"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Get is the answer to basic.get on a queue that has messages. An empty queue answers with *wire.BasicGetEmpty.
type Get struct {
	Delivery
	Left uint32 // ready messages that remain in the queue
}

// receive handles one method frame. Deliveries and confirms are the most frequent methods, so they are checked first.
func (c *Client) receive(f wire.Frame, m *content) error {
	id, arguments, err := wire.ReadMethodID(f.Payload)
	if err != nil {
		return err
	}
	switch id {
	case wire.IDDeliver:
		d, err := wire.ReadDeliver(arguments)
		m.delivery = Delivery{Tag: d.DeliveryTag, Redelivered: d.Redelivered, Exchange: d.Exchange, RoutingKey: d.RoutingKey}
		m.then = c.options.Delivered
		if m.then == nil {
			m.then = func(*Delivery) {}
		}
		return err
	case wire.IDAck, wire.IDNack:
		tag, multiple, _, err := wire.ReadAck(arguments)
		if err != nil {
			return err
		}
		return c.confirmed(tag, multiple, id == wire.IDAck)
	}
	method, err := wire.ReadMethod(f.Payload)
	if err != nil {
		return err
	}
	switch method := method.(type) {
	case *wire.BasicReturn:
		m.delivery = Delivery{Exchange: []byte(method.Exchange), RoutingKey: []byte(method.RoutingKey)}
		m.then = func(d *Delivery) {
			if c.options.Returned != nil {
				c.options.Returned(method.ReplyText, d)
			}
		}
	case *wire.BasicGetOk:
		m.delivery = Delivery{
			Tag: method.DeliveryTag, Redelivered: method.Redelivered, Exchange: []byte(method.Exchange), RoutingKey: []byte(method.RoutingKey),
		}
		m.then = func(d *Delivery) {
			own := *d
			own.Properties, own.Body = bytes.Clone(d.Properties), bytes.Clone(d.Body)
			c.answer(&Get{own, method.MessageCount})
		}
	case *wire.ConnectionTune:
		if method.FrameMax == 0 { // no limit
			method.FrameMax = defaultFrameMax
		}
		method.FrameMax = min(max(method.FrameMax, wire.FrameMin), largestFrame)
		c.mu.Lock()
		c.frameMax = int(method.FrameMax)
		c.mu.Unlock()
		c.answer(method)
	case *wire.ChannelClose:
		return &Error{method.ReplyCode, method.ReplyText}
	case *wire.ConnectionClose:
		return &Error{method.ReplyCode, method.ReplyText}
	case *wire.BasicCancel:
		return fmt.Errorf("the server has ended the consumer: its queue was deleted, or a permission was revoked")
	case *wire.ConnectionBlocked:
		c.blocked(method.Reason)
	case *wire.ConnectionUnblocked:
		c.blocked("")
	default:
		c.answer(method)
	}
	return nil
}

// answer passes a method to the Call that waits for it.
func (c *Client) answer(method any) {
	if c.getting.Load() {
		select {
		case c.replies <- method:
		case <-c.ended:
		}
		return
	}

	select {
	case c.replies <- method:
	default:
		c.fail(fmt.Errorf("the server answers with %T, and nobody asked", method))
	}
}

func (c *Client) blocked(reason string) {
	if c.options.Blocked != nil {
		c.options.Blocked(reason)
	}
}

// confirms tracks which messages the server has confirmed.
type confirms struct {
	below uint64              // all tags up to and including this value are confirmed
	above map[uint64]struct{} // higher tags that were confirmed out of order
}

// confirmed calls Options.Confirmed for each message that an ack or nack covers.
func (c *Client) confirmed(tag uint64, multiple, ok bool) error {
	c.mu.Lock()
	published := c.published
	c.mu.Unlock()
	if tag > published {
		return fmt.Errorf("the server confirms message %d of %d", tag, published)
	}
	first := tag
	if multiple {
		first = c.confirms.below + 1
	}
	for n := first; n <= tag; n++ {
		if c.confirms.add(n) && c.options.Confirmed != nil {
			c.options.Confirmed(n, ok)
		}
	}
	return nil
}

// add marks a tag as confirmed. It returns false if the tag was already confirmed.
func (c *confirms) add(tag uint64) bool {
	if _, again := c.above[tag]; again || tag <= c.below {
		return false
	}
	if tag > c.below+1 {
		if c.above == nil {
			c.above = map[uint64]struct{}{}
		}
		c.above[tag] = struct{}{}
		return true
	}
	for c.below = tag; len(c.above) > 0; c.below++ {
		if _, ok := c.above[c.below+1]; !ok {
			break
		}
		delete(c.above, c.below+1)
	}
	return true
}
