package amqp

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// This file charges partial input to the listener's memory budget: a frame in the read buffer, the properties and body
// of an incoming message, and the messages of a transaction. A message that fits into one frame and has properties of
// the usual size is never charged.

const (
	// A channel's buffer for message properties is charged to the budget only for its capacity above freeProperties. A
	// buffer larger than keepProperties is not reused.
	freeProperties = 512
	keepProperties = 8 << 10
)

// dropInput frees the read buffer and the queued frames of a connection that handles no more frames.
func (c *conn) dropInput() {
	c.message.Properties, c.message.Body = nil, nil
	c.Mu.Lock()
	for _, ch := range c.channels {
		ch.pending = amqpconn.FIFO[wire.Frame]{}
	}
	c.Mu.Unlock()
	c.DropInput()
}

// setProperties keeps the properties of the incoming message.
func (ch *channel) setProperties(properties []byte) error {
	m := &ch.content
	m.properties = append(m.properties[:0], properties...)
	if cap(m.properties) <= freeProperties && m.propertiesCharged == 0 {
		return nil
	}
	return ch.c.Recharge(&m.propertiesCharged, max(0, cap(m.properties)-freeProperties))
}

// appendBody adds a frame's payload to the body of the incoming message. The caller has already subtracted it from
// m.missing.
func (ch *channel) appendBody(part []byte) (err error) {
	m := &ch.content
	m.body, err = ch.c.AppendPart(m.body, part, len(m.body)+len(part)+m.missing)
	return err
}

// publishContent publishes the message that is now complete, and frees its memory.
func (ch *channel) publishContent(body []byte) error {
	c, m := ch.c, &ch.content
	if ch.tx != nil {
		ch.releaseBody() // the transaction takes its copy from the same account
	}
	err := ch.publish(body)
	ch.releaseBody() // the body has counted as partial input while it waited for the queues
	c.message.Properties, c.message.Body = nil, nil
	if cap(m.properties) > keepProperties {
		c.Net.Memory.Release(m.propertiesCharged)
		m.properties, m.propertiesCharged = nil, 0
	}
	return ch.fail(wire.IDPublish, err)
}

func (ch *channel) releaseBody() {
	ch.c.ReleaseParts(ch.content.body)
	ch.content.body = nil
}

// dropPartialInput discards the incoming message and the transaction of a channel that closes.
func (ch *channel) dropPartialInput() {
	ch.releaseBody()
	ch.c.Net.Memory.Release(ch.content.propertiesCharged)
	ch.content = content{}
	if ch.tx != nil {
		ch.tx.release(ch.c)
		ch.tx = nil
	}
}
