package amqpclient

import (
	"bytes"
	"fmt"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// content is a message that arrives in several frames: its method, its header, its body.
type content struct {
	delivery Delivery
	then     func(*Delivery) // called when the body is complete; nil between messages
	header   bool            // the header has arrived
	size     uint64
	body     []byte // collects a body that spans several frames
}

func (c *Client) read() {
	buf, from, end := make([]byte, idleBuffer), 0, 0
	var content content
	for {
		f, size, err := wire.ReadFrame(buf[from:end], c.frameMax)
		switch {
		case err == nil && size > 0:
			if err = c.frame(f, &content); err == nil {
				from += size
				continue
			}
		case err == nil:
			if c.options.Read != nil {
				c.options.Read()
			}
			content.keep()
			next := nextBuffer(buf, from, end)
			end = copy(next, buf[from:end])
			buf, from = next, 0
			var n int
			n, err = c.readSocket(buf[end:])
			end += n
			if n > 0 {
				continue
			}
		}
		c.fail(err)
		return
	}
}

// nextBuffer returns the buffer for the next read. The previous read has filled buf up to end, and the bytes before
// from are handled.
func nextBuffer(buf []byte, from, end int) []byte {
	switch {
	case end == len(buf) && (len(buf) < busyBuffer || from == 0):
		return make([]byte, 2*len(buf))
	case end == wire.FrameOverhead && from == end && len(buf) > idleBuffer: // a heartbeat, so the connection is idle
		return make([]byte, idleBuffer)
	}
	return buf
}

func (c *Client) frame(f wire.Frame, m *content) (err error) {
	switch f.Kind {
	case wire.FrameHeader:
		if m.then == nil || m.header {
			return fmt.Errorf("a content header out of order")
		}
		if m.size, m.delivery.Properties, err = wire.ReadHeader(f.Payload); err != nil {
			return err
		}
		if c.options.Admit != nil {
			if err := c.options.Admit(m.size); err != nil {
				return err
			}
		}
		m.header, m.body = true, m.body[:0]
		if m.size == 0 {
			m.done(nil)
		}
	case wire.FrameBody:
		if m.then == nil || !m.header || uint64(len(m.body)+len(f.Payload)) > m.size {
			return fmt.Errorf("a body out of order")
		}
		if uint64(len(f.Payload)) == m.size {
			m.done(f.Payload)
			return nil
		}
		if m.body = append(m.body, f.Payload...); uint64(len(m.body)) == m.size {
			m.done(m.body)
			if cap(m.body) > largestFrame {
				m.body = nil
			}
		}
	case wire.FrameMethod:
		if m.then != nil {
			return fmt.Errorf("a method in the middle of a message")
		}
		return c.receive(f, m)
	}
	return nil
}

func (m *content) done(body []byte) {
	m.delivery.Body = body
	then := m.then
	m.then, m.header = nil, false
	then(&m.delivery)
}

// keep copies the fields of a partly received message out of the read buffer, which is about to be overwritten.
func (m *content) keep() {
	if m.then != nil {
		d := &m.delivery
		d.Exchange, d.RoutingKey, d.Properties = bytes.Clone(d.Exchange), bytes.Clone(d.RoutingKey), bytes.Clone(d.Properties)
	}
}
