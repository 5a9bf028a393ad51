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

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/listener"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/message"
)

const (
	channelMax = 2047
	frameMax   = wire.FrameMax
	heartbeat  = 60 * time.Second // that clients are offered; they decide

	idleBuffer    = 4 << 10   // what a connection reads into when little comes
	readBuffer    = 256 << 10 // the same when much comes
	evictionTime  = 500 * time.Millisecond
	handshakeTime = 10 * time.Second
	goodbyeTime   = 10 * time.Second // for a client to answer connection.close, or to close its socket after close-ok
)

// conn is a client's connection. Its reader runs serve and owns the fields before mu.
type conn struct {
	s        *Server
	nc       *listener.Conn
	listener string
	identity auth.Identity // it does not change after the handshake
	forget   func()        // set if the connection ends with its user
	log      *slog.Logger
	owner    string // names the connection in the whole cluster, for exclusive queues
	started  time.Time

	ctx    context.Context // ends with the connection
	cancel context.CancelFunc

	in         []byte // in[start:end] was read and not handled
	start, end int
	filled     bool            // the last read filled the buffer
	opened     bool            // the handshake is over
	recent     *channel        // the last one that had a frame
	message    message.Message // what is being published: one for all, so that none takes memory
	inCharged  int             // bytes of in that are charged to the budget for partial input
	unmetered  int             // bytes of published messages that quotas have not counted yet
	pending    int             // bytes of frames that wait in channels
	settling   []delivery      // scratch memory of settle
	numbers    []uint64

	// Written during the handshake, when nobody else uses them yet.
	user, vhost       string
	properties        wire.Table
	capabilities      wire.Table
	channelMax        uint16
	frameMax          int
	heartbeat         time.Duration
	reads, bytesRead  atomic.Uint64
	reading, midFrame atomic.Bool // the reader waits for the client; it has a part of a frame

	session atomic.Pointer[auth.PasswordSession] // set if the login must be checked again periodically

	admitted bool // the connection counts for the limits of its user and virtual host; guarded by Server.mu

	stopped  chan struct{} // closed by stop
	stopOnce sync.Once
	reason   error // why stop was called; written before stopped is closed

	mu       sync.Mutex // guards all below, and what channels and consumers say
	changed  sync.Cond  // when less is unconfirmed or waits to be written, and when the connection ends
	channels map[uint16]*channel
	output
	unconfirmed int // bytes of messages without an answer of the queues
	blocked     bool
	published   bool // the client publishes, and is told when it is blocked
	ended       bool // nothing is written any more
	tick        *time.Timer
	ticks       liveness
	reauth      *time.Timer // checks the session
	throttle    *time.Timer // set while deliveries are paused by a quota
}

func newConn(s *Server, nc *listener.Conn) *conn {
	c := &conn{
		s: s, nc: nc, listener: nc.Listener, identity: nc.Identity, log: s.log.With("remote", nc.RemoteAddr().String()), owner: uuid.NewString(), started: time.Now(),
		in: make([]byte, idleBuffer), frameMax: frameMax, stopped: make(chan struct{}), channels: map[uint16]*channel{},
	}
	c.changed.L = &c.mu
	nc.Memory.OnEvict(func() { c.evict(overBudget(listener.ErrEvicted)) })
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	return c
}

// serve runs the connection from its first byte. Nothing of it runs any more when it returns.
func (c *conn) serve() {
	err := c.read()
	code, _ := replyOf(err)
	switch {
	case code == wire.ConnectionForced:
		c.awaitConfirms()
	case errors.Is(err, errClosedByClient): // it may ask another broker for what it has published
		c.await(flushTime, func() bool { return c.unconfirmed == 0 })
	case code == 0:
		c.kill() // there is nobody to talk to
	}
	_ = c.nc.SetWriteDeadline(time.Now().Add(goodbyeTime)) // a client that takes nothing holds nothing up
	c.cancel()                                             // methods that wait for the queues end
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
		c.sayGoodbye(err)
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

// read does the handshake and then carries out what the client sends. It always returns an error: errClosedByClient, one with a reply code for
// the client, or that of the socket.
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
			err = c.handle(f)
		}
		if err != nil {
			return c.finish(err)
		}
	}
}

// next returns the next frame. It is valid until the next call.
func (c *conn) next() (wire.Frame, error) {
	for {
		// frame-max includes what stands around the payload. Some clients do not know that, and RabbitMQ lets them.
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

// fill reads more.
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
		n, err := c.nc.Read(c.in[c.end:])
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
		if c.stopping() { // after the deadline was set: stop sets its own after closing stopped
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

// moveTo moves what was not handled to the beginning of a buffer of this size.
func (c *conn) moveTo(size int) {
	to := c.in
	if size != len(c.in) {
		to = make([]byte, size)
	}
	c.end = copy(to, c.in[c.start:c.end])
	c.in, c.start = to, 0
}

// stop ends the connection in order: the client is told the reason. May be called from any goroutine, and more than once.
func (c *conn) stop(reason error) {
	c.stopOnce.Do(func() { c.reason = reason; close(c.stopped) })
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	c.mu.Lock()
	c.changed.Broadcast()
	c.mu.Unlock()
}

// evict is stop for a connection that must not linger: it is killed if it has not ended in order after evictionTime.
func (c *conn) evict(reason error) {
	c.stop(reason)
	time.AfterFunc(evictionTime, c.kill)
}

// gone tells whether nobody waits for answers any more. The caller holds mu.
func (c *conn) gone() bool { return c.ended || c.ctx.Err() != nil }

func (c *conn) stopping() bool {
	select {
	case <-c.stopped:
		return true
	default:
		return false
	}
}

// kill ends the connection at once. May be called from any goroutine, and more than once.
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

// sayGoodbye sends connection.close with the code and the text of err, and reads until the client has answered it.
func (c *conn) sayGoodbye(err error) {
	code, text := replyOf(err)
	c.noteClose(code, err)
	m := &wire.ConnectionClose{ReplyCode: code, ReplyText: text}
	if e, ok := errors.AsType[*methodError](err); ok {
		m.ClassID, m.MethodID = e.id.Class(), e.id.Method()
	}
	c.sendLast(m)
	_ = c.nc.SetDeadline(time.Now().Add(goodbyeTime))
	c.flush()
	c.discard()
}

// noteClose logs and counts that the broker ends the connection.
func (c *conn) noteClose(code uint16, err error) {
	if code != wire.ConnectionForced {
		c.s.m.errors.WithLabelValues(wire.ReplyName(code)).Inc()
	}
	c.log.Info("closing an AMQP connection", "code", code, "reason", err)
}

var closeOk = wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{})

// discard reads until the client has said connection.close-ok, which is the last that it says. Where its frames begin may not be known any more.
// The socket must not be closed before: the system would throw away what the client has not read yet.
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

// awaitHangUp reads and discards until the client closes its socket, for goodbyeTime at most. If the broker closed first, some clients would
// report a lost connection, and those that still write buffered frames would get a reset instead of connection.close-ok.
func (c *conn) awaitHangUp() {
	_ = c.nc.SetReadDeadline(time.Now().Add(goodbyeTime))
	if !c.stopping() { // checked after the deadline was set, because stop sets its own
		_, _ = io.Copy(io.Discard, c.nc)
	}
}
