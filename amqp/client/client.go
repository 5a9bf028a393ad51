// Package client is a small AMQP 0-9-1 client for Balsa's own commands and benchmarks. It has one channel per connection, and writes many
// messages with one system call.
package client

import (
	"context"
	"fmt"
	"net"
	"sync"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

const (
	channel = 1
	// maxOut is how many bytes may wait to be written before Publish waits.
	maxOut = 1 << 20
	// defaultFrameMax is used if the server names no limit.
	defaultFrameMax = 128 << 10
)

// Options of a connection. The functions may be nil. They run on the goroutine that reads the connection, one at a time, and must not wait for
// an answer of the server. What they get is good until they return.
type Options struct {
	VHost          string // "": /
	User, Password string // "": guest
	Name           string // shown by the broker's list of connections

	Delivered func(*Delivery)
	Confirmed func(tag uint64, ok bool)        // once for each message that was published after Confirm
	Returned  func(reason string, m *Delivery) // a mandatory message that no queue takes
	Blocked   func(reason string)              // the server takes no messages for now; "": it takes them again
	Read      func()                           // all that has arrived was handled, and the client is about to wait: the place to acknowledge many messages at once
}

// Delivery is one message from the server.
type Delivery struct {
	Tag                  uint64
	Redelivered          bool
	Exchange, RoutingKey []byte
	Properties           []byte // for wire.ReadProperties
	Body                 []byte
}

// Client is one connection with one channel. All methods may be called by several goroutines. After the first error every call fails with it,
// because an error closes the channel.
type Client struct {
	conn    net.Conn
	options Options
	replies chan any      // answers to Call
	ended   chan struct{} // closed after err is set

	calling sync.Mutex // held by Call: AMQP answers in order and names no request

	mu        sync.Mutex
	changed   sync.Cond // out or err
	out       []byte    // waits to be written
	err       error
	published uint64
	frameMax  int // set by the reader, which needs no lock to read it

	confirms confirms // used by the reader only
}

// Error is why the server closed the channel or the connection.
type Error struct {
	Code uint16
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("%s (%d)", e.Text, e.Code) }

// New opens AMQP on conn, which it owns from now on.
func New(ctx context.Context, conn net.Conn, options Options) (*Client, error) {
	c := &Client{conn: conn, options: options, frameMax: defaultFrameMax, replies: make(chan any, 1), ended: make(chan struct{})}
	c.changed.L = &c.mu
	go c.read()
	go c.write()
	if err := c.open(ctx); err != nil {
		c.fail(err)
		return nil, err
	}
	return c, nil
}

func (c *Client) open(ctx context.Context) error {
	user, password, vhost := c.options.User, c.options.Password, c.options.VHost
	if user == "" {
		user, password = "guest", "guest"
	}
	if vhost == "" {
		vhost = "/"
	}
	c.send(func(b []byte) []byte { return append(b, wire.Preamble...) })
	if _, err := reply[*wire.ConnectionStart](ctx, c); err != nil {
		return err
	}
	c.method(0, &wire.ConnectionStartOk{
		Mechanism: "PLAIN", Response: []byte("\x00" + user + "\x00" + password), Locale: "en_US",
		ClientProperties: wire.Table{
			"product": "balsa", "connection_name": c.options.Name,
			"capabilities": wire.Table{"basic.nack": true, "consumer_cancel_notify": true, "publisher_confirms": true},
		},
	})
	tune, err := reply[*wire.ConnectionTune](ctx, c)
	if err != nil {
		return err
	}
	c.method(0, &wire.ConnectionTuneOk{ChannelMax: 1, FrameMax: tune.FrameMax})
	c.method(0, &wire.ConnectionOpen{VirtualHost: vhost})
	if _, err = reply[*wire.ConnectionOpenOk](ctx, c); err != nil {
		return err
	}
	_, err = Call[*wire.ChannelOpenOk](ctx, c, &wire.ChannelOpen{})
	return err
}

// Call sends a method and waits for its answer, which must have the type M.
func Call[M any](ctx context.Context, c *Client, method any) (M, error) {
	c.calling.Lock()
	defer c.calling.Unlock()
	c.method(channel, method)
	return reply[M](ctx, c)
}

func reply[M any](ctx context.Context, c *Client) (M, error) {
	var none M
	var m any
	select {
	case m = <-c.replies:
	case <-c.ended:
		select {
		case m = <-c.replies: // it came just before the end
		default:
			return none, c.err
		}
	case <-ctx.Done():
		c.fail(context.Cause(ctx)) // the answer would be taken for that of the next call
		return none, context.Cause(ctx)
	}
	if answer, ok := m.(M); ok {
		return answer, nil
	}
	err := fmt.Errorf("the server answers with %T, not %T", m, none)
	c.fail(err)
	return none, err
}

// Confirm asks for confirms: Options.Confirmed hears of all messages that are published from now on.
func (c *Client) Confirm(ctx context.Context) error {
	_, err := Call[*wire.ConfirmSelectOk](ctx, c, &wire.ConfirmSelect{})
	return err
}

// Publish sends a message and returns its number, which counts from 1. It waits only while much is unwritten.
func (c *Client) Publish(exchange, routingKey string, mandatory bool, properties, body []byte) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.out) > maxOut && c.err == nil {
		c.changed.Wait()
	}
	if c.err != nil {
		return 0, c.err
	}
	c.out = wire.AppendPublish(c.out, channel, exchange, routingKey, mandatory)
	c.out = wire.AppendContent(c.out, channel, properties, body, c.frameMax)
	c.published++
	c.changed.Broadcast()
	return c.published, nil
}

// Ack acknowledges a delivery, with multiple also all before it.
func (c *Client) Ack(tag uint64, multiple bool) {
	c.send(func(b []byte) []byte { return wire.AppendAck(b, channel, tag, multiple) })
}

// Nack returns a delivery to its queue.
func (c *Client) Nack(tag uint64, multiple bool) {
	c.send(func(b []byte) []byte { return wire.AppendNack(b, channel, tag, multiple, true) })
}

// Close says goodbye, so that everything sent before has reached the server, and ends the connection.
func (c *Client) Close(ctx context.Context) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	c.method(0, &wire.ConnectionClose{ReplyCode: wire.ReplySuccess, ReplyText: "done"})
	_, err := reply[*wire.ConnectionCloseOk](ctx, c)
	c.fail(net.ErrClosed)
	return err
}

// Ended is closed when the connection has ended; then Err says why.
func (c *Client) Ended() <-chan struct{} { return c.ended }

// Err returns the error that ended the connection, or nil.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

func (c *Client) method(channel uint16, m any) {
	c.send(func(b []byte) []byte { return wire.AppendMethod(b, channel, m) })
}

// send has append add bytes to what is written next.
func (c *Client) send(add func([]byte) []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.out = add(c.out)
		c.changed.Broadcast()
	}
}

// fail ends the connection. Only the first error counts.
func (c *Client) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
		close(c.ended)
		c.changed.Broadcast()
		_ = c.conn.Close()
	}
}

// write sends what waits. While it does, more gathers: so many messages go out together.
func (c *Client) write() {
	var b []byte
	for {
		c.mu.Lock()
		for len(c.out) == 0 && c.err == nil {
			c.changed.Wait()
		}
		if c.err != nil {
			c.mu.Unlock()
			return
		}
		b, c.out = c.out, b[:0]
		c.changed.Broadcast()
		c.mu.Unlock()
		if _, err := c.conn.Write(b); err != nil {
			c.fail(err)
			return
		}
	}
}
