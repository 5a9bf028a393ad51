package amqp

import (
	"cmp"
	"errors"
	"io"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// handshake brings the connection to the point where channels can be opened.
func (c *conn) handshake() error {
	if err := c.login(); err != nil {
		return err
	}
	if err := c.tune(); err != nil {
		return err
	}
	open, err := expect[wire.ConnectionOpen](c)
	if err != nil {
		return err
	}
	if err := c.Enter(open.VirtualHost); err != nil {
		return &methodError{idConnectionOpen, err}
	}
	c.send(0, &wire.ConnectionOpenOk{})
	period := cmp.Or(c.Heartbeat, heartbeat)
	return c.Open(amqpconn.Heartbeats{
		Interval: period / 2, Patience: 2 * period, Send: c.Heartbeat > 0, Optional: c.Heartbeat == 0,
	})
}

// failedHandshake returns the error that ends the connection. Clients do not retry if they receive connection.close
// during the handshake. The broker therefore sends it only if it refuses the login or the virtual host, or if a limit
// is exceeded. Other errors just close the socket, as in RabbitMQ.
func (c *conn) failedHandshake(err error) error {
	code, _ := replyOf(err)
	if code == 0 || c.Opened() || code == wire.AccessRefused || code == wire.NotAllowed {
		return err
	}
	if e, ok := errors.AsType[*methodError](err); ok && e.id == idConnectionStartOk {
		return err
	}
	c.NoteClose(code, err)
	return io.ErrUnexpectedEOF
}

// tune negotiates the limits of the connection. The client may only lower the offered values, except that it chooses
// the heartbeat freely.
func (c *conn) tune() error {
	c.send(0, &wire.ConnectionTune{ChannelMax: channelMax, FrameMax: frameMax, Heartbeat: uint16(heartbeat / time.Second)})
	m, err := expect[wire.ConnectionTuneOk](c)
	if err != nil {
		return err
	}
	for _, v := range []struct {
		name               string
		value, lowest, max uint32
	}{
		{"channel_max", uint32(m.ChannelMax), 1, channelMax},
		{"frame_max", m.FrameMax, wire.FrameMin, frameMax},
	} {
		if v.value < v.lowest || v.value > v.max {
			return &methodError{idConnectionTuneOk, notAllowed("negotiated %s = %d is not between %d and %d", v.name, v.value, v.lowest, v.max)}
		}
	}
	c.ChannelMax, c.FrameMax, c.Heartbeat = m.ChannelMax, int(m.FrameMax), time.Duration(m.Heartbeat)*time.Second
	return nil
}

// expect reads the next method, which must be of the type M.
func expect[M any](c *conn) (*M, error) {
	for {
		f, err := c.next()
		if err != nil {
			return nil, err
		}
		if f.Kind == wire.FrameHeartbeat {
			continue
		}
		if f.Kind != wire.FrameMethod || f.Channel != 0 {
			return nil, &wire.Error{Code: wire.UnexpectedFrame, Text: "this frame may not come before the connection is open"}
		}
		m, err := wire.ReadMethod(f.Payload)
		if err != nil {
			return nil, err
		}
		if m, ok := m.(*M); ok {
			return m, nil
		}
		id := methodOf(f)
		if id == idConnectionClose {
			return nil, amqpconn.ErrClosedByClient
		}
		return nil, &methodError{id, &wire.Error{Code: wire.CommandInvalid, Text: id.String() + " may not come now"}}
	}
}

// AppendHeartbeat implements amqpconn.FrontEnd.
func (c *conn) AppendHeartbeat(b []byte) []byte { return wire.AppendHeartbeat(b) }
