package amqp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/message"
)

const (
	channelMax = 2047
	frameMax   = wire.FrameMax
	heartbeat  = 60 * time.Second // offered to clients, which make the final choice

	idleBuffer    = 4 << 10   // the size of the read buffer of a quiet connection
	readBuffer    = 256 << 10 // the size of the read buffer of a busy connection
	evictionTime  = 500 * time.Millisecond
	handshakeTime = 10 * time.Second
	closeTimeout  = 10 * time.Second // how long to wait for close-ok, or for the client to close its socket
)

// conn is a client's connection. Its reader goroutine runs conn.serve and owns the fields above mu.
type conn struct {
	s           *Server
	nc          *listener.Conn
	listener    string
	identity    auth.Identity // constant after the handshake
	unwatchUser func()        // if not nil, unregisters the callback for the deletion of the user
	log         *slog.Logger
	owner       string // identifies the connection in the cluster, as the owner of exclusive queues
	started     time.Time

	ctx         context.Context // ends with the connection
	cancel      context.CancelFunc
	waitCtx     context.Context // like ctx, but also ends at stop
	cancelWaits context.CancelFunc

	in         []byte // in[start:end] is read and not yet handled
	start, end int
	filled     bool            // the last read filled the buffer
	opened     bool            // the handshake is complete
	inBody     bool            // the last frame was a part of a body, and more parts follow
	recent     *channel        // the channel of the last frame
	message    message.Message // the message being published; reused to avoid an allocation
	inCharged  int             // bytes of c.in that are charged to the listener's memory budget
	unmetered  int             // bytes of published messages that quotas have not counted yet
	pending    int             // bytes of the frames that are queued in busy channels
	settling   []delivery      // scratch space for settle
	numbers    []uint64

	// These fields are written only during the handshake.
	user, vhost      string
	properties       wire.Table
	capabilities     wire.Table
	channelMax       uint16
	frameMax         int
	heartbeat        time.Duration
	reads, bytesRead atomic.Uint64
	// reading is set while the reader goroutine is blocked in Read. midFrame is set while it has an incomplete frame.
	reading, midFrame atomic.Bool
	awaitsMemory      atomic.Bool // the reader goroutine waits for the pool Publishes

	session atomic.Pointer[auth.PasswordSession] // set if the login must be checked again periodically

	admitted bool // counted in the connection limits of its user and vhost; guarded by Server.mu

	stopped  chan struct{} // closed by stop
	stopOnce sync.Once
	reason   error // why stop was called; written before stopped is closed

	mu sync.Mutex // guards the fields below, and the shared fields of channels and consumers
	// changed is signalled when c.unconfirmed or the pending output shrinks, and when the connection ends.
	changed  sync.Cond
	channels map[uint16]*channel
	output
	unconfirmed int // bytes of published messages that await their outcome
	blocked     bool
	published   bool // the client has published, so it receives connection.blocked
	ended       bool // nothing more is written
	tick        *time.Timer
	ticks       heartbeatState
	reauth      *time.Timer // periodically checks that the client's password is still valid
	throttle    *time.Timer // set while deliveries are paused by a quota
}

func newConn(s *Server, nc *listener.Conn) *conn {
	c := &conn{
		s: s, nc: nc, listener: nc.Listener, identity: nc.Identity, log: s.log.With("remote", nc.RemoteAddr().String()), owner: uuid.NewString(), started: time.Now(),
		in: make([]byte, idleBuffer), frameMax: frameMax, stopped: make(chan struct{}), channels: map[uint16]*channel{},
	}
	c.changed.L = &c.mu
	nc.Memory.Feeds(&s.memory.Publishes)
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.waitCtx, c.cancelWaits = context.WithCancel(c.ctx)
	nc.Memory.OnEvict(func() { c.evict(overBudget(listener.ErrEvicted)) })
	return c
}

// serve runs the connection. All its goroutines have ended when it returns.
func (c *conn) serve() {
	err := c.read()
	code, _ := replyOf(err)
	switch {
	case code == wire.ConnectionForced:
		c.awaitConfirms()
	// Wait until the client's messages are stored, because it may next try to read them through another broker.
	case errors.Is(err, errClosedByClient):
		c.await(flushTime, func() bool { return c.unconfirmed == 0 })
	case code == 0:
		c.kill() // the socket has failed
	}
	_ = c.nc.SetWriteDeadline(time.Now().Add(closeTimeout)) // a client that does not read must not block the close
	c.cancel()                                              // ends the methods that wait for the queues
	c.mu.Lock()
	c.changed.Broadcast()
	c.mu.Unlock()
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
	c.s.q.ConnectionClosed(c.owner)
	if errors.Is(err, errClosedByClient) {
		c.s.flush(returned)
		c.sendLast(&wire.ConnectionCloseOk{})
		c.flush()
		c.awaitHangUp()
	}
	c.kill()
	c.mu.Lock()
	for c.writing {
		c.changed.Wait()
	}
	c.mu.Unlock()
}

// read performs the handshake and then handles the client's frames. It always returns an error: errClosedByClient, an
// error with a reply code for the client, or a socket error.
func (c *conn) read() (err error) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic while serving an AMQP client", "panic", p, "stack", string(debug.Stack()))
			err = &wire.Error{Code: wire.InternalError, Text: "the broker failed; its log says why"}
		}
	}()
	if err := c.handshake(); err != nil {
		return c.failedHandshake(err)
	}
	for {
		f, err := c.next()
		if err == nil {
			if f.Kind == wire.FrameHeader || f.Kind == wire.FrameBody {
				c.unmetered += len(f.Payload)
			}
			c.inBody = false
			err = c.handle(f)
		}
		if err != nil {
			return c.finish(err)
		}
	}
}

// next returns the next frame, which is valid until the next call.
func (c *conn) next() (wire.Frame, error) {
	for {
		// frame-max includes the frame overhead. Some clients ignore that, and RabbitMQ tolerates it.
		f, size, err := wire.ReadFrame(c.in[c.start:c.end], c.frameMax+wire.FrameOverhead)
		if err != nil {
			return f, err
		}
		if size > 0 {
			c.start += size
			return f, nil
		}
		if err := c.fill(); err != nil {
			return f, err
		}
	}
}

// fill reads more bytes from the socket.
func (c *conn) fill() error {
	if err := c.throttlePublisher(); err != nil {
		return err
	}
	if err := c.resizeInput(c.inputSize()); err != nil {
		return err
	}
	c.midFrame.Store(c.end > 0)
	for {
		c.reading.Store(true)
		n, err := c.nc.Read(c.in[c.end:c.readLimit()])
		c.reading.Store(false)
		if n > 0 {
			c.reads.Add(1)
			c.bytesRead.Add(uint64(n))
			c.end += n
			c.filled = c.end == len(c.in)
			return c.awaitLease()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && c.opened {
			_ = c.nc.SetReadDeadline(time.Time{})
		}
		if c.stopping() { // check this after clearing the deadline, which may have come from c.stop
			return c.reason
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || !c.opened {
			return err
		}
		resumed, err := c.resume()
		if err != nil {
			return err
		}
		if !resumed { // the connection was idle
			if err := c.resizeInput(min(len(c.in), c.end+idleBuffer)); err != nil {
				return err
			}
		}
	}
}

// moveTo moves the unhandled bytes to the start of a buffer of this size.
func (c *conn) moveTo(size int) {
	to := c.in
	if size != len(c.in) {
		to = make([]byte, size)
	}
	c.end = copy(to, c.in[c.start:c.end])
	c.in, c.start = to, 0
}

// stop closes the connection gracefully, and sends the reason to the client. It may be called from any goroutine, and
// more than once.
func (c *conn) stop(reason error) {
	c.stopOnce.Do(func() { c.reason = reason; close(c.stopped) })
	c.cancelWaits()
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	c.mu.Lock()
	c.changed.Broadcast()
	c.mu.Unlock()
}

// evict is like stop, but kills the connection if it has not closed after evictionTime.
func (c *conn) evict(reason error) {
	c.stop(reason)
	time.AfterFunc(evictionTime, c.kill)
}

// gone reports whether the connection is closing, so that no client waits for answers. The caller holds mu.
func (c *conn) gone() bool { return c.ended || c.ctx.Err() != nil }

func (c *conn) stopping() bool { return isClosed(c.stopped) }

// kill closes the socket immediately. It may be called from any goroutine, and more than once.
func (c *conn) kill() {
	c.cancel()
	_ = c.nc.Close()
	c.mu.Lock()
	c.ended = true
	for _, timer := range []*time.Timer{c.tick, c.reauth, c.throttle} {
		if timer != nil {
			timer.Stop()
		}
	}
	c.changed.Broadcast()
	c.mu.Unlock()
}

// sendClose sends connection.close for err, and waits for the client's close-ok.
func (c *conn) sendClose(err error) {
	code, text := replyOf(err)
	c.noteClose(code, err)
	m := &wire.ConnectionClose{ReplyCode: code, ReplyText: text}
	if e, ok := errors.AsType[*methodError](err); ok {
		m.ClassID, m.MethodID = e.id.Class(), e.id.Method()
	}
	c.sendLast(m)
	_ = c.nc.SetDeadline(time.Now().Add(closeTimeout))
	c.flush()
	c.discard()
}

// noteClose logs and counts a connection that the broker closes.
func (c *conn) noteClose(code uint16, err error) {
	if code != wire.ConnectionForced {
		c.s.m.errors.WithLabelValues(wire.ReplyName(code)).Inc()
	}
	c.log.Info("closing an AMQP connection", "code", code, "reason", err)
}

var closeOk = wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{})

// discard reads and drops input until it ends with connection.close-ok, the client's last frame. It compares raw bytes,
// because frame boundaries may have been lost. Closing the socket earlier would make the kernel discard data that the
// client has not read.
func (c *conn) discard() {
	for !bytes.HasSuffix(c.in[c.start:c.end], closeOk) {
		c.start = max(c.start, c.end-len(closeOk))
		c.moveTo(idleBuffer)
		n, err := c.nc.Read(c.in[c.end:])
		if err != nil {
			return
		}
		c.end += n
	}
}

// awaitHangUp reads and discards until the client closes its socket, for closeTimeout at most. If the broker closed first, some clients would
// report a lost connection, and those that still write buffered frames would get a reset instead of connection.close-ok.
func (c *conn) awaitHangUp() {
	_ = c.nc.SetReadDeadline(time.Now().Add(closeTimeout))
	if !c.stopping() { // check this after setting the deadline, which may replace that of c.stop
		_, _ = io.Copy(io.Discard, c.nc)
	}
}
