// Package amqp serves AMQP 0-9-1 clients as RabbitMQ does. It translates between their frames and the gateway, and
// stores nothing. Package amqpconn has what it shares with AMQP 1.0.
package amqp

import (
	"bytes"
	"errors"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/message"
)

const (
	channelMax = 2047
	frameMax   = wire.FrameMax
	heartbeat  = 60 * time.Second // offered to clients, which make the final choice
)

// conn is an AMQP 0-9-1 connection. Its reader goroutine runs conn.Serve and owns the fields above channels.
type conn struct {
	*amqpconn.Conn

	recent       *channel        // the channel of the last frame
	message      message.Message // the message being published; reused to avoid an allocation
	pending      int             // bytes of the frames that are queued in busy channels
	settling     []delivery      // scratch space for settle
	numbers      []uint64
	capabilities wire.Table // constant after the handshake

	// Conn.Mu guards the fields below, and the shared fields of channels and consumers.
	channels map[uint16]*channel
	output
}

// preamble09 is a nonstandard protocol header that some AMQP 0-9-1 clients send, such as AnyEvent::RabbitMQ.
const preamble09 = "AMQP\x01\x01\x00\x09"

// Accept is the amqpconn.Version for AMQP 0-9-1.
func Accept(c *amqpconn.Conn, header string) amqpconn.FrontEnd {
	if header != wire.Preamble && header != preamble09 {
		return nil
	}
	c.FrameMax = frameMax
	return &conn{Conn: c, channels: map[uint16]*channel{}}
}

// Serve implements amqpconn.FrontEnd.
func (c *conn) Serve() {
	err := c.read()
	code, _ := replyOf(err)
	c.BeginClose(err)
	var returned []*consumer
	for _, ch := range c.channels {
		if ch.busy != nil {
			<-ch.busy
		}
		returned = append(returned, ch.close()...)
	}
	c.dropInput()
	if code != 0 {
		c.sendClose(err)
	}
	c.Queues.ConnectionClosed(c.Owner)
	if errors.Is(err, amqpconn.ErrClosedByClient) {
		c.flushConsumers(returned)
		c.sendLast(&wire.ConnectionCloseOk{})
		c.Flush()
		c.AwaitHangUp()
	}
}

// read performs the handshake and then handles the client's frames. It always returns an error:
// amqpconn.ErrClosedByClient, an error with a reply code for the client, or a socket error.
func (c *conn) read() (err error) {
	defer c.Recover(func(failed error) { err = failed })
	if err := c.handshake(); err != nil {
		return c.failedHandshake(err)
	}
	for {
		f, err := c.next()
		if err == nil {
			c.InBody = false
			err = c.handle(f)
		}
		if err != nil {
			return c.finish(err)
		}
	}
}

// Name implements amqpconn.FrontEnd.
func (c *conn) Name() gateway.FrontEnd { return gateway.AMQP }

// FrameSize implements amqpconn.FrontEnd.
func (c *conn) FrameSize(b []byte) int { return wire.FrameSize(b) }

// next returns the next frame, which is valid until the next call.
func (c *conn) next() (wire.Frame, error) {
	if err := c.TrimInput(); err != nil {
		return wire.Frame{}, err
	}
	for {
		// frame-max includes the frame overhead. Some clients ignore that, and RabbitMQ tolerates it.
		f, size, err := wire.ReadFrame(c.Input(), c.FrameMax+wire.FrameOverhead)
		if err != nil {
			return f, err
		}
		if size > 0 {
			c.Skip(size)
			return f, nil
		}
		if err := c.Fill(); err != nil {
			return f, err
		}
	}
}

// sendClose sends connection.close for err, and waits for the client's close-ok.
func (c *conn) sendClose(err error) {
	code, text := replyOf(err)
	c.NoteClose(code, err)
	m := &wire.ConnectionClose{ReplyCode: code, ReplyText: text}
	if e, ok := errors.AsType[*methodError](err); ok {
		m.ClassID, m.MethodID = e.id.Class(), e.id.Method()
	}
	c.sendLast(m)
	_ = c.Net.SetDeadline(time.Now().Add(amqpconn.CloseTimeout))
	c.Flush()
	c.Discard(func(tail []byte) bool { return bytes.HasSuffix(tail, closeOk) })
}

var closeOk = wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{})
