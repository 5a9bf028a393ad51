package rocketmq

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/protocol"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

const (
	// readBuffer is the size of a connection's own buffer. Larger frames are charged to the listener's memory budget.
	readBuffer = 8 << 10
	// firstBuffer is the most memory that a frame gets before its bytes have arrived.
	firstBuffer = 256 << 10

	// The reader stops, and TCP slows the client down, while the connection is above one of these limits.
	maxPendingRequests = 2 * wire.MaxQueues // a consumer has one waiting pull for each queue
	maxPendingBytes    = 8 << 20            // of requests that are not answered yet
	maxUnwrittenBytes  = 1 << 20            // of responses

	// pullsAtOnce limits the pulls of a connection that hold messages in memory. Waiting pulls do not count.
	pullsAtOnce = 32
)

// conn is a client's connection.
type conn struct {
	s       *Server
	nc      *listener.Conn
	remote  netip.AddrPort
	gateway netip.AddrPort // this broker's address in message IDs
	started time.Time
	signed  bool  // every request needs a signature
	link    *Link // nil unless another front end reads and writes the socket

	ctx    context.Context // ends when the connection stops reading requests
	cancel context.CancelFunc

	// Only the reader goroutine uses these fields.
	in            *bufio.Reader
	fields        []wire.Field // reused by each request
	loggedIn      bool         // set once the client has authenticated
	askedUnsigned bool         // the client has used the name server without a signature, so no login is expected
	sender        sender
	writer        *gateway.Writer
	hasLargeFrame bool // the current request is charged to the listener's budget

	received, sent atomic.Int64 // bytes
	pullSlots      chan struct{}
	replyTo        atomic.Pointer[string] // the stored client ID in the last message that has asked for a reply

	mu sync.Mutex // guards the fields below; the reader goroutine may read identity, session and client without it
	// changed is signalled when pending requests or output shrink, and when the connection stops.
	changed         sync.Cond
	identity        auth.Identity
	session         *gateway.Session // replaced when the client authenticates
	client          client
	firstPop        time.Time // cleared when a consumer leaves
	pendingRequests int
	pendingBytes    int
	output
	stopped, killed bool
}

// client describes the library of a client, according to its last request.
type client struct {
	language wire.Language
	version  int32
	encoding wire.Encoding
	known    bool
}

func newConn(s *Server, nc *listener.Conn) *conn {
	c := &conn{
		s: s, nc: nc, remote: addressOf(nc.RemoteAddr()), gateway: s.gatewayAddress(nc), started: time.Now(),
		identity: nc.Identity,
	}
	c.signed = nc.Login == config.Required
	c.changed.L = &c.mu
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	nc.Memory.Feeds(&s.o.Gateway.Memory().Publishes)
	nc.Memory.OnEvict(c.kill)
	return c
}

// openSession sets who the client is. Only the reader goroutine may call it.
func (c *conn) openSession(id auth.Identity, revoked func(error)) {
	client := gateway.Client{FrontEnd: gateway.RocketMQGRPC, Identity: id, Revoked: revoked, Connection: c.name()}
	if c.link == nil {
		client.FrontEnd, client.Input = gateway.RocketMQ, wholeFrames{c.nc.Memory}
	}
	session := c.s.o.Gateway.Open(client)
	c.writer = session.Writer("")

	c.mu.Lock()
	defer c.mu.Unlock()
	c.identity = id
	c.session = session
}

// wholeFrames is the gateway.Input of a connection.
type wholeFrames struct{ *listener.Account }

// Pause does nothing, because readLargeFrame pauses the account for as long as it handles a frame.
func (wholeFrames) Pause(bool) {}

func addressOf(a net.Addr) netip.AddrPort {
	parsed, _ := netip.ParseAddrPort(a.String()) // the zero value for a connection without IP addresses
	return netip.AddrPortFrom(parsed.Addr().Unmap().WithZone(""), parsed.Port())
}

// serve runs the connection until it ends.
func (c *conn) serve() {
	c.openSession(c.identity, nil)
	err := c.read()
	defer c.session.Close()
	c.cancel()
	c.s.members.Remove(c)
	if reason := c.nc.EndLogin(); reason != nil && !c.askedUnsigned {
		err = reason
	}
	if worthLogging(err) {
		c.s.guard.Refused(c.nc.RemoteAddr(), c.nc.Listener, err)
	}
	c.mu.Lock()
	for c.stopped && !c.killed && (c.pendingRequests > 0 || c.writing) {
		c.changed.Wait()
	}
	c.mu.Unlock()
	c.kill()
}

func worthLogging(err error) bool {
	for _, cause := range []error{
		wire.ErrMalformed, wire.ErrTooLarge, protocol.ErrSpeaksTLS, listener.ErrOverBudget, listener.ErrSlowLogin,
		listener.ErrTooManyLogins,
	} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

// read handles the client's frames until an error ends the connection.
func (c *conn) read() (err error) {
	defer func() {
		if p := recover(); p != nil {
			c.s.log.Error("panic while serving a RocketMQ client", "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	for err == nil {
		if err = c.awaitRoom(); err == nil {
			err = c.readFrame()
		}
	}
	return err
}

// awaitRoom waits while the client has too many unanswered requests or unread responses.
func (c *conn) awaitRoom() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.stopped && !c.killed {
		if c.pendingRequests < maxPendingRequests && c.pendingBytes < maxPendingBytes &&
			len(c.out) < maxUnwrittenBytes {
			return nil
		}
		c.changed.Wait()
	}
	return net.ErrClosed
}

// readFrame reads one frame and handles it.
func (c *conn) readFrame() error {
	prefix, err := c.peek(wire.PrefixSize)
	if err != nil {
		return err
	}
	size, err := wire.FrameSize(prefix)
	if err != nil {
		if prefix[0] == 0x16 && prefix[1] == 3 {
			return protocol.ErrSpeaksTLS
		}
		return err
	}
	if size > readBuffer {
		return c.readLargeFrame(size)
	}
	frame, err := c.peek(size)
	if err != nil {
		return err
	}
	_, _ = c.in.Discard(size) // the bytes stay in place until the next read
	return c.handle(frame)
}

func (c *conn) peek(n int) ([]byte, error) {
	if c.in.Buffered() < n {
		if err := c.extendDeadline(); err != nil {
			return nil, err
		}
	}
	return c.in.Peek(n)
}

// extendDeadline applies connections.max.idle.ms to the next reads.
func (c *conn) extendDeadline() error {
	var deadline time.Time
	if idle := c.s.node.Config().ConnectionsMaxIdle(); idle >= 0 {
		deadline = time.Now().Add(idle)
	}
	_ = c.nc.SetReadDeadline(deadline)
	if c.ctx.Err() != nil { // checked last, because the new deadline may have replaced that of stop
		return os.ErrDeadlineExceeded
	}
	return nil
}

// readLargeFrame reads a frame into a buffer that grows as the bytes arrive, so that a client cannot reserve memory by
// merely announcing a length.
func (c *conn) readLargeFrame(size int) error {
	memory, taken := c.nc.Memory, 0
	var buf *[]byte
	defer func() {
		memory.Release(taken)
		buffers.Put(buf)
	}()
	if size >= firstBuffer { // leave the frame in the socket until there is room
		c.awaitRoomFor(size)
		defer c.writer.Unload()
	}
	if err := c.extendDeadline(); err != nil {
		return err
	}
	memory.Expect(size)
	for have := 0; have < size; {
		if have == taken {
			next := min(size, max(firstBuffer, 4*have))
			if err := memory.Take(c.ctx, next-taken); err != nil {
				return err
			}
			buf, taken = buffers.Grow(buf, next), next
		}
		n, err := c.in.Read((*buf)[have:taken])
		if err != nil {
			return errors.Join(io.ErrUnexpectedEOF, err)
		}
		have += n
		memory.Received(n)
	}
	memory.Pause(true) // the broker may make a send wait, for its topic or for a quota
	defer memory.Pause(false)
	c.hasLargeFrame = true
	defer func() { c.hasLargeFrame = false }()
	return c.handle(*buf)
}

// awaitRoomFor waits until the topic of the next frame has room for it, if the frame is a send. It reports no error,
// because the request is refused when it is decoded.
func (c *conn) awaitRoomFor(size int) {
	prefix, _ := c.in.Peek(wire.PrefixSize) // It is buffered.
	head, err := c.peek(min(wire.HeadSize(prefix), readBuffer))
	var send wire.Command
	if err != nil || send.DecodeHead(head) != nil || !carriesMessages(send.Code) || c.awaitsLogin() {
		return
	}

	t := c.session.Space().RocketMQTopic(c.s.node.Image(), send.Text(sendFieldsOf(&send).topic))
	_ = c.writer.AwaitRoomIn(c.ctx, t, size)
}

// stop makes the connection read no more requests. It is closed when those in progress are answered.
func (c *conn) stop() {
	c.mu.Lock()
	c.stopped = true
	c.changed.Broadcast()
	c.mu.Unlock()
	c.cancel()
	if c.link == nil {
		_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	}
}

// kill closes the socket. It does not block, and may be called from any goroutine and more than once.
func (c *conn) kill() {
	c.cancel()
	_ = c.nc.Socket.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed, c.out = true, nil
	c.changed.Broadcast()
}

// who returns the client's identity and library.
func (c *conn) who() (auth.Identity, client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity, c.client
}
