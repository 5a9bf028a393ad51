// Package amqpclient is a small AMQP 0-9-1 client for Balsa's own commands, links and benchmarks. It has one channel
// per connection, writes many messages with one system call, and leaves the properties of messages encoded.
package amqpclient

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

const (
	channel = 1
	// maxOut is the number of unwritten bytes above which Publish blocks.
	maxOut = 1 << 20
	// defaultFrameMax is used if the server names no limit.
	defaultFrameMax = 128 << 10
	// largestFrame bounds the limit that a server names.
	largestFrame = 1 << 20
	// A buffer grows from idleBuffer to busyBuffer with the traffic, and shrinks again.
	idleBuffer, busyBuffer = 4 << 10, 256 << 10
)

// Options configures a connection. The callbacks may be nil. They run one at a time on the goroutine that reads the
// connection, so they must not wait for a response from the server. Their arguments are valid only until they return.
type Options struct {
	VHost          string // the default is "/"
	User, Password string // the default for both is "guest"
	Name           string // shown in the broker's list of connections
	External       bool   // authenticates with the TLS certificate instead of a password
	// Properties are sent in addition to the client's own.
	Properties wire.Table
	// Heartbeat is the period of heartbeats, in whole seconds. With 0, there are none, and a server may be silent.
	Heartbeat time.Duration

	// Admit is called with the size of a message's body before that is read. An error ends the connection.
	Admit     func(bytes uint64) error
	Delivered func(*Delivery)
	Confirmed func(tag uint64, ok bool)        // called once for each message published after Client.Confirm
	Returned  func(reason string, m *Delivery) // called for an unroutable mandatory message
	// Blocked is called with a reason when the server blocks publishing, and with "" when the server unblocks it.
	Blocked func(reason string)
	// Read is called when all received frames have been handled, before the client waits for more. Use it to
	// acknowledge many messages at once.
	Read func()
}

// Delivery is one message from the server.
type Delivery struct {
	Tag                  uint64
	Redelivered          bool
	Exchange, RoutingKey []byte
	Properties           []byte // encoded; decode them with wire.ReadProperties
	Body                 []byte
}

// Client is one connection with one channel. Its methods are safe for concurrent use. An error closes the channel, so
// after the first error every call returns that error.
type Client struct {
	conn    net.Conn
	options Options
	replies chan any      // the server's responses to Call
	ended   chan struct{} // closed after err is set

	server wire.Table // the server's properties; written during the handshake

	calling sync.Mutex  // serializes calls, because AMQP responses carry no request ID
	getting atomic.Bool // GetEach awaits several responses

	mu        sync.Mutex
	changed   sync.Cond // signalled when c.out or c.err changes
	out       []byte    // frames that are not written yet
	err       error
	published uint64
	frameMax  int // only the reader goroutine writes it, so that goroutine reads it without the lock

	confirms confirms // used only by the reader goroutine
}

// Error is the reason that the server gave for closing the channel or the connection.
type Error struct {
	Code uint16
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("%s (%d)", e.Text, e.Code) }

// New performs the AMQP handshake on conn and opens a channel. The client takes ownership of conn.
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
	start, err := reply[*wire.ConnectionStart](ctx, c)
	if err != nil {
		return err
	}
	c.server = start.ServerProperties

	mechanism, response := "PLAIN", "\x00"+user+"\x00"+password
	if c.options.External {
		mechanism, response = "EXTERNAL", ""
	}
	properties := wire.Table{
		"product": "balsa", "connection_name": c.options.Name,
		"capabilities": wire.Table{
			"basic.nack": true, "consumer_cancel_notify": true, "publisher_confirms": true,
			"authentication_failure_close": true, // Otherwise a failed login only closes the socket.
			"connection.blocked":           c.options.Blocked != nil,
		},
	}
	maps.Copy(properties, c.options.Properties)
	c.method(0, &wire.ConnectionStartOk{
		Mechanism: mechanism, Response: []byte(response), Locale: "en_US", ClientProperties: properties,
	})
	tune, err := reply[*wire.ConnectionTune](ctx, c)
	if err != nil {
		return err
	}
	heartbeat := uint16(c.options.Heartbeat / time.Second)
	c.method(0, &wire.ConnectionTuneOk{ChannelMax: 1, FrameMax: tune.FrameMax, Heartbeat: heartbeat})
	if heartbeat > 0 {
		go c.beat()
	}
	c.method(0, &wire.ConnectionOpen{VirtualHost: vhost})
	if _, err = reply[*wire.ConnectionOpenOk](ctx, c); err != nil {
		return err
	}
	_, err = Call[*wire.ChannelOpenOk](ctx, c, &wire.ChannelOpen{})
	return err
}

// ClusterName returns the name that the server has given for its cluster, or "".
func (c *Client) ClusterName() string {
	name, _ := c.server["cluster_name"].(string)
	return name
}

// Cast sends a method that gets no answer, such as one with NoWait. The next Call reports its failure.
func (c *Client) Cast(method any) { c.method(channel, method) }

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
		case m = <-c.replies: // the response arrived just before the connection ended
		default:
			return none, c.err
		}
	case <-ctx.Done():
		c.fail(context.Cause(ctx)) // otherwise the next call would receive this call's response
		return none, context.Cause(ctx)
	}
	if answer, ok := m.(M); ok {
		return answer, nil
	}
	err := fmt.Errorf("the server answers with %T, not %T", m, none)
	c.fail(err)
	return none, err
}

// GetEach sends a number of basic.get methods at once, and calls f for each message. The timeout applies to each
// answer, and ends the connection.
func (c *Client) GetEach(queue string, count int, timeout time.Duration, f func(*Get)) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	c.getting.Store(true)
	defer c.getting.Store(false)
	get := wire.AppendMethod(nil, channel, &wire.BasicGet{Queue: queue})
	c.send(func(b []byte) []byte { return append(b, bytes.Repeat(get, count)...) })

	late := time.AfterFunc(timeout, func() { c.fail(context.DeadlineExceeded) })
	defer late.Stop()
	for range count {
		late.Reset(timeout)
		answer, err := reply[any](context.Background(), c)
		if err != nil {
			return err
		}
		late.Stop()
		if m, ok := answer.(*Get); ok {
			f(m)
		}
	}
	return nil
}

// Confirm enables publisher confirms. Options.Confirmed is then called for every message that is published.
func (c *Client) Confirm(ctx context.Context) error {
	_, err := Call[*wire.ConfirmSelectOk](ctx, c, &wire.ConfirmSelect{})
	return err
}

// Publish sends a message and returns its sequence number, starting at 1. It blocks only while more than maxOut bytes
// are unwritten.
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

// Ack acknowledges a delivery. If multiple is set, it also acknowledges all earlier deliveries.
func (c *Client) Ack(tag uint64, multiple bool) {
	c.send(func(b []byte) []byte { return wire.AppendAck(b, channel, tag, multiple) })
}

// Nack returns a delivery to its queue.
func (c *Client) Nack(tag uint64, multiple bool) {
	c.send(func(b []byte) []byte { return wire.AppendNack(b, channel, tag, multiple, true) })
}

// Close performs the closing handshake, which ensures that the server has received everything sent before, and then
// closes the connection.
func (c *Client) Close(ctx context.Context) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	c.method(0, &wire.ConnectionClose{ReplyCode: wire.ReplySuccess, ReplyText: "done"})
	_, err := reply[*wire.ConnectionCloseOk](ctx, c)
	c.fail(net.ErrClosed)
	return err
}

// Abort closes the connection without a handshake.
func (c *Client) Abort() { c.fail(net.ErrClosed) }

// Ended returns a channel that is closed when the connection has ended. Err then returns the reason.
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

// send calls add to append frames to the output buffer, and wakes the writer goroutine.
func (c *Client) send(add func([]byte) []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.out = add(c.out)
		c.changed.Broadcast()
	}
}

// fail ends the connection. Only the first error is kept.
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

// write is the writer goroutine. Frames that are queued during one write are sent together in the next write.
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

		// Keep no buffer of a large message, and none while only heartbeats are sent.
		if cap(b) > 4*maxOut || len(b) == wire.FrameOverhead {
			b = nil
		}
	}
}
