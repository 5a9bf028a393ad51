package amqp

import (
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/protocol"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

// handshake brings the connection to the point where channels can be opened.
func (c *conn) handshake() error {
	_ = c.nc.SetReadDeadline(time.Now().Add(handshakeTime))
	if c.stopping() { // check this after setting the deadline, which may replace that of c.stop
		return c.reason
	}
	if err := c.readPreamble(); err != nil {
		return err
	}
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
	if err := c.s.q.CheckVHost(open.VirtualHost); err != nil {
		return &methodError{idConnectionOpen, err}
	}
	c.vhost = open.VirtualHost
	if err := c.admit(); err != nil {
		return &methodError{idConnectionOpen, err}
	}
	c.send(0, &wire.ConnectionOpenOk{})
	c.opened = true
	_ = c.nc.SetReadDeadline(time.Time{})
	if c.stopping() {
		return c.reason
	}
	c.startTicking()
	c.meterDeliveries(0) // other connections may have used up the quota
	c.log.Debug("AMQP client connected", "user", c.user, "vhost", c.vhost)
	return nil
}

// failedHandshake returns the error that ends the connection. Clients do not retry if they receive connection.close
// during the handshake. The broker therefore sends it only if it refuses the login or the virtual host, or if a limit
// is exceeded. Other errors just close the socket, as in RabbitMQ.
func (c *conn) failedHandshake(err error) error {
	code, _ := replyOf(err)
	if code == 0 || c.opened || code == wire.AccessRefused || code == wire.NotAllowed {
		return err
	}
	if e, ok := errors.AsType[*methodError](err); ok && e.id == idConnectionStartOk {
		return err
	}
	c.noteClose(code, err)
	return io.ErrUnexpectedEOF
}

// clientContext returns the connection's context with the client's identity, which message traces show.
func (c *conn) clientContext() context.Context {
	label, _ := c.properties["connection_name"].(string)
	return queue.WithClient(c.ctx, api.ConsumerInfo{Connection: c.name(), Label: label, User: c.user})
}

// preamble09 is a nonstandard protocol header that some AMQP 0-9-1 clients send, such as AnyEvent::RabbitMQ.
const preamble09 = "AMQP\x01\x01\x00\x09"

// readPreamble reads the protocol header. A client that asks for another version of AMQP receives the 0-9-1 header in
// reply.
func (c *conn) readPreamble() error {
	for c.end < len(wire.Preamble) {
		if err := c.fill(); err != nil {
			return err
		}
	}
	if protocol.StartsTLS(c.in[:c.end]) {
		c.s.o.Guard.Refused(c.nc.RemoteAddr(), c.listener, protocol.ErrSpeaksTLS)
		return io.ErrUnexpectedEOF
	}
	if got := string(c.in[:len(wire.Preamble)]); got != wire.Preamble && got != preamble09 {
		_, _ = io.WriteString(c.nc, wire.Preamble)
		return io.ErrUnexpectedEOF
	}
	c.start = len(wire.Preamble)
	return nil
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
	c.channelMax, c.frameMax, c.heartbeat = m.ChannelMax, int(m.FrameMax), time.Duration(m.Heartbeat)*time.Second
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
			return nil, errClosedByClient
		}
		return nil, &methodError{id, &wire.Error{Code: wire.CommandInvalid, Text: id.String() + " may not come now"}}
	}
}

// heartbeatState is the state of the heartbeat timer at its last tick.
type heartbeatState struct {
	reads, written uint64
	silent         int // consecutive ticks in which the client sent nothing
	stalled        int // consecutive ticks in which the client read none of the pending output
}

// interval returns the period of the heartbeat timer, which is half the heartbeat.
func (c *conn) interval() time.Duration {
	if c.heartbeat == 0 {
		return heartbeat / 2
	}
	return c.heartbeat / 2
}

func (c *conn) startTicking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		c.tick = time.AfterFunc(c.interval(), c.onTick)
	}
}

// onTick sends a heartbeat if nothing else was sent, and closes the connection of an unresponsive client. If heartbeats
// are disabled, a silent client is disconnected only if it stopped in the middle of a frame.
func (c *conn) onTick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	c.tick.Reset(c.interval())
	c.applyTimeouts()
	if reads := c.reads.Load(); reads != c.ticks.reads || !c.reading.Load() {
		c.ticks.reads, c.ticks.silent = reads, 0
	} else if c.ticks.silent++; c.ticks.silent == 1 && !c.final {
		_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // wakes the reader, which shrinks its buffer
	}
	moved := c.written != c.ticks.written
	c.ticks.written = c.written
	c.ticks.stalled++
	if moved || !c.writing {
		c.ticks.stalled = 0
	}
	patience := 4 // two heartbeats
	if c.heartbeat == 0 && !c.midFrame.Load() {
		patience = math.MaxInt
	}
	// While the broker does not read, only a write can show that the client has left.
	beats := c.heartbeat > 0 || (c.awaitsMemory.Load() && c.s.memory.Publishes.Stuck())
	reason := ""
	switch {
	case c.ticks.silent >= patience:
		reason = "the client sent nothing for two heartbeats"
	case time.Duration(c.ticks.stalled)*c.interval() > stallTime:
		reason = "the client read nothing for too long"
	case !moved && !c.writing && beats && !c.final:
		c.out = wire.AppendHeartbeat(c.buffer())
		c.ticks.written += wire.FrameOverhead // so that the next tick does not count this heartbeat as other traffic
		c.startWriter()
	}
	if reason != "" {
		c.log.Warn("closing an AMQP connection", "reason", reason)
		c.s.m.silent.Inc()
		go c.kill()
	}
}
