// Package amqp10test is an AMQP 1.0 client for tests. Unlike a client library, it has no goroutines or locks, so it
// works in simulated time and reads only while the test waits for something.
package amqp10test

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
)

const (
	frameMax = 128 << 10
	// patience ends a wait for a broker that hangs.
	patience = 2 * time.Minute
)

var (
	// ErrLogin means that the broker has refused the credentials.
	ErrLogin = errors.New("the login was refused")
	// ErrProtocol means that the broker has sent a frame that AMQP forbids.
	ErrProtocol = errors.New("the broker violates the protocol")
)

// Options describes a connection. The zero value is an anonymous client of the default virtual host.
type Options struct {
	User, Password, VHost string
	Name                  string // the container ID and the property connection_name
}

// Client is a connection with one session. It belongs to one goroutine. The broker's errors have the type
// *amqp10.Error.
type Client struct {
	Conn net.Conn
	// Outcome, if set, receives the outcome of each message. Messages are numbered from 0, and nil means accepted.
	Outcome func(id uint32, err error)

	in             *bufio.Reader
	err            error      // why the session or the connection has ended
	last           wire.Frame // valid until the next read
	links          []*Link    // by handle; Balsa uses the client's handles
	sent, received uint32     // transfer frames
	sendLimit      uint32     // the value of sent at which the broker's window is closed
	nextID         uint32
}

// Dial connects with TCP.
func Dial(address string, o Options) (*Client, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return Open(conn, o)
}

// Open logs in and begins a session. It closes conn after an error.
func Open(conn net.Conn, o Options) (*Client, error) {
	c := &Client{Conn: conn, in: bufio.NewReaderSize(conn, frameMax)}
	if err := c.open(o); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return c, nil
}

func (c *Client) open(o Options) error {
	login := wire.Composite(wire.DescribesSASLInit, wire.Symbol("ANONYMOUS"))
	if o.Password != "" {
		login = wire.Composite(wire.DescribesSASLInit, wire.Symbol("PLAIN"), []byte("\x00"+o.User+"\x00"+o.Password))
	}
	if err := c.greet(wire.SASLHeader, login, wire.DescribesSASLOutcome); err != nil {
		return err
	}
	if code, _ := c.last.Fields.Field(0).Uint(); code != 0 {
		return ErrLogin
	}
	open := wire.Open{
		ContainerID: o.Name, Hostname: "vhost:" + cmp.Or(o.VHost, "/"), MaxFrameSize: frameMax,
		Properties: wire.Append(nil, wire.Map{wire.Symbol("connection_name"), o.Name}),
	}
	if err := c.greet(wire.Header, open.Encode(), wire.DescribesOpen); err != nil {
		return err
	}
	begin := wire.Begin{IncomingWindow: math.MaxInt32, OutgoingWindow: math.MaxInt32, HandleMax: math.MaxUint32}
	c.send(begin.Encode())
	return c.expect(wire.DescribesBegin)
}

func (c *Client) greet(header string, first wire.Described, reply wire.Descriptor) error {
	_ = c.Conn.SetReadDeadline(time.Now().Add(patience))
	c.write(wire.AppendFrame([]byte(header), 0, first))
	if _, err := c.in.Discard(len(header)); err != nil {
		return err
	}
	return c.expect(reply)
}

// write leaves errors to the next read, which may still find the broker's reason.
func (c *Client) write(b []byte) {
	_ = c.Conn.SetWriteDeadline(time.Now().Add(patience))
	_, _ = c.Conn.Write(b)
}

func (c *Client) send(p wire.Described) { c.write(wire.AppendFrame(nil, 0, p)) }

// Heartbeat sends an empty frame.
func (c *Client) Heartbeat() { c.write(wire.AppendEmptyFrame(nil)) }

// Close waits until the broker has closed its side.
func (c *Client) Close() {
	c.send(wire.Composite(wire.DescribesClose))
	_ = c.Wait()
	_ = c.Conn.Close()
}

// Wait returns the error with which the broker ends the session or the connection.
func (c *Client) Wait() error { return c.await(patience, func() bool { return false }) }

func (c *Client) expect(p wire.Descriptor) error {
	c.last = wire.Frame{}
	return c.await(patience, func() bool { return c.last.Performative == p })
}

func (c *Client) await(limit time.Duration, done func() bool) error {
	_ = c.Conn.SetReadDeadline(time.Now().Add(limit))
	for c.err == nil && !done() {
		b, err := c.in.Peek(4)
		if err == nil {
			b, err = c.in.Peek(wire.FrameSize(b))
		}
		if err != nil {
			return err
		}
		if c.last, _, err = wire.ReadFrame(b, frameMax); err == nil {
			err = c.handle(&c.last)
		}
		if err != nil {
			c.err = fmt.Errorf("%w: %w", ErrProtocol, err)
		}
		_, _ = c.in.Discard(len(b))
	}
	return c.err
}

func (c *Client) handle(f *wire.Frame) error {
	switch f.Performative {
	case wire.DescribesClose, wire.DescribesEnd:
		c.err = errorOf(f.Fields.Field(0))
	case wire.DescribesDetach:
		handle, _, err := wire.ReadDetach(f.Fields)
		c.links[handle].err = errorOf(f.Fields.Field(2))
		return err
	case wire.DescribesBegin:
		b, err := wire.ReadBegin(f.Fields)
		c.sendLimit = b.IncomingWindow
		return err
	case wire.DescribesFlow:
		w, err := wire.ReadFlow(f.Fields)
		c.sendLimit = w.NextIncomingID + w.IncomingWindow
		if w.HasLink {
			c.links[w.Handle].flow(&w)
		}
		return err
	case wire.DescribesTransfer:
		c.received++
		t, err := wire.ReadTransfer(f.Fields)
		return cmp.Or(err, c.links[t.Handle].transfer(&t, f.Payload))
	case wire.DescribesDisposition:
		d, err := wire.ReadDisposition(f.Fields)
		for id := d.First; id <= d.Last && c.Outcome != nil; id++ {
			c.Outcome(id, outcomeOf(d.State))
		}
		return err
	}
	return nil
}

// errorOf returns io.EOF for null.
func errorOf(v wire.Value) error {
	if v.IsNull() {
		return io.EOF
	}
	_, fields := v.Descriptor()
	return &wire.Error{Condition: wire.Symbol(fields.Field(0).Text()), Description: fields.Field(1).Text()}
}

// Condition returns the condition of an error from the broker, or "".
func Condition(err error) wire.Symbol {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Condition
	}
	return ""
}
