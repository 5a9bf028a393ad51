package amqp

import (
	"errors"
	"net"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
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

// reserve takes memory from the budget, and may wait for it. An error ends the connection.
func (c *conn) reserve(bytes int) error {
	err := c.nc.Memory.Take(c.waitCtx, bytes)
	if errors.Is(err, listener.ErrOverBudget) || errors.Is(err, listener.ErrEvicted) {
		return overBudget(err)
	}
	return c.interrupted(err)
}

// interrupted converts the result of a wait with c.waitCtx.
func (c *conn) interrupted(err error) error {
	switch {
	case err == nil:
		return nil
	case c.stopping():
		return c.reason
	}
	return net.ErrClosed
}

func overBudget(err error) error { return &wire.Error{Code: wire.ResourceError, Text: err.Error()} }

// recharge grows or shrinks a memory reservation. *charged is the current size, and is set to the new size.
func (c *conn) recharge(charged *int, to int) error {
	if to <= *charged {
		c.nc.Memory.Release(*charged - to)
	} else if err := c.reserve(to - *charged); err != nil {
		return err
	}
	*charged = to
	return nil
}

// readAhead is one connection's share of the memory for reading ahead.
func (s *Server) readAhead() int {
	size := readBuffer
	for size > idleBuffer && int64(size)*s.open.Load() > s.memory.ReadAhead() {
		size /= 2
	}
	return size
}

// inputSize returns the size of the buffer for the next read. The buffer grows while the client keeps filling it. It
// exceeds the connection's share only for a frame that would not fit otherwise.
func (c *conn) inputSize() int {
	size, share, unhandled := len(c.in), c.s.readAhead(), c.end-c.start
	switch {
	case unhandled == size:
		return 2 * size
	case size < share && c.filled:
		return min(2*size, share)
	case size > share && unhandled < share && !c.inBody:
		return share
	}
	return size
}

// readLimit returns the position in the buffer up to which the next read may fill it. Beyond the connection's share,
// only the current frame is read. The buffer can then shrink after each message, and other connections get their turn.
func (c *conn) readLimit() int {
	if c.inCharged == 0 {
		return len(c.in)
	}
	return min(len(c.in), max(c.s.readAhead(), wire.FrameSize(c.in[:c.end])))
}

// resizeInput moves the unhandled bytes to the start of a buffer of this size.
func (c *conn) resizeInput(size int) error {
	if err := c.recharge(&c.inCharged, max(0, size-c.s.readAhead())); err != nil {
		return err
	}
	c.moveTo(size)
	return nil
}

// dropInput frees the read buffer and the queued frames of a connection that handles no more frames.
func (c *conn) dropInput() {
	c.start = max(c.start, c.end-len(closeOk))
	c.moveTo(idleBuffer)
	c.message.Properties, c.message.Body = nil, nil
	c.mu.Lock()
	for _, ch := range c.channels {
		ch.pending = fifo[wire.Frame]{}
	}
	c.mu.Unlock()
	c.nc.Memory.Close()
}

// setProperties keeps the properties of the incoming message.
func (ch *channel) setProperties(properties []byte) error {
	m := &ch.content
	m.properties = append(m.properties[:0], properties...)
	if cap(m.properties) <= freeProperties && m.propertiesCharged == 0 {
		return nil
	}
	return ch.c.recharge(&m.propertiesCharged, max(0, cap(m.properties)-freeProperties))
}

// appendBody adds a frame's payload to the body of the incoming message. The caller has already subtracted it from
// m.missing. The buffer grows with the bytes that arrive, instead of being allocated at the size that the client
// announced.
func (ch *channel) appendBody(part []byte) error {
	m := &ch.content
	if size := len(m.body) + len(part); size > cap(m.body) {
		capacity := min(2*size, size+m.missing)
		ch.c.nc.Memory.Expect(size + m.missing)
		if err := ch.c.reserve(capacity - cap(m.body)); err != nil {
			return err
		}
		memory.MakeRoom(capacity)
		m.body = append(make([]byte, 0, capacity), m.body...)
	}
	m.body = append(m.body, part...)
	ch.c.nc.Memory.Received(len(part))
	return nil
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
		c.nc.Memory.Release(m.propertiesCharged)
		m.properties, m.propertiesCharged = nil, 0
	}
	return ch.fail(wire.IDPublish, err)
}

func (ch *channel) releaseBody() {
	ch.c.nc.Memory.Release(cap(ch.content.body))
	ch.c.nc.Memory.Consumed(len(ch.content.body))
	ch.content.body = nil
}

// dropPartialInput discards the incoming message and the transaction of a channel that closes.
func (ch *channel) dropPartialInput() {
	ch.releaseBody()
	ch.c.nc.Memory.Release(ch.content.propertiesCharged)
	ch.content = content{}
	if ch.tx != nil {
		ch.tx.release(ch.c)
		ch.tx = nil
	}
}
