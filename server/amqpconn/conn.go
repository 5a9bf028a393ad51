package amqpconn

import (
	"context"
	"io"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

const (
	evictionTime = 500 * time.Millisecond
	// HandshakeTime is how long a client may take to open its connection.
	HandshakeTime = 10 * time.Second
	// shutdownTime is how long a forced close waits for the confirms of published messages.
	shutdownTime = 2 * time.Second

	// CloseTimeout is how long to wait for the client to confirm a close, or to close its socket.
	CloseTimeout = 10 * time.Second
	// FlushTime bounds how long a client waits for a queue to commit, for example while it has no leader.
	FlushTime = time.Second
)

// Conn is a client's connection. A FrontEnd embeds it.
type Conn struct {
	s       *Server
	Net     *listener.Conn
	Queues  Queues
	Metrics *Metrics
	Budget  *memory.Budget
	Log     *slog.Logger
	Owner   string // identifies the connection in the cluster, as the owner of exclusive queues
	Started time.Time

	Ctx         context.Context // ends with the connection
	Cancel      context.CancelFunc
	WaitCtx     context.Context // like Ctx, but also ends at Stop
	cancelWaits context.CancelFunc

	// These fields are written only during the handshake.
	front      FrontEnd
	identity   auth.Identity
	secretKind secretKind
	Session    *gateway.Session // nil until the client has logged in
	VHost      string
	Properties wire.Table
	ChannelMax uint16
	FrameMax   int
	Heartbeat  time.Duration // as it is shown to operators

	input
	clock consumerClock

	admitted bool // counted in the connection limits of its user and vhost; guarded by Server.mu

	stopped  chan struct{} // closed by Stop
	stopOnce sync.Once
	reason   error // why Stop was called; written before stopped is closed

	Mu sync.Mutex // guards the fields below, and the state that the front end shares between goroutines
	// Changed is signalled when messages are confirmed or the pending output shrinks, and when the connection ends.
	Changed sync.Cond
	output
	opened  bool // the handshake is complete
	blocked bool
	Ended   bool // nothing more is written
	tick    *time.Timer
	ticks   heartbeatState
}

func newConn(s *Server, nc *listener.Conn) *Conn {
	c := &Conn{
		s: s, Net: nc, Queues: s.o.Queues, Metrics: s.m, Budget: s.memory, identity: nc.Identity,
		Log: s.log.With("remote", nc.RemoteAddr().String()), Owner: uuid.NewString(), Started: time.Now(),
		stopped: make(chan struct{}),
	}
	c.in = make([]byte, idleBuffer)
	c.Changed.L = &c.Mu
	nc.Memory.Feeds(&s.memory.Publishes)
	c.Ctx, c.Cancel = context.WithCancel(s.ctx)
	c.WaitCtx, c.cancelWaits = context.WithCancel(c.Ctx)
	nc.Memory.OnEvict(func() { c.evict(overBudget(listener.ErrEvicted)) })
	return c
}

// serve runs the connection. All its goroutines have ended when it returns.
func (c *Conn) serve() {
	_ = c.Net.SetReadDeadline(time.Now().Add(HandshakeTime))
	// Check for Stop after setting the deadline, which may replace that of Stop.
	if !c.stopping() && c.chooseFrontEnd() {
		c.front.Serve()
	}
	c.Kill()
	c.Net.Memory.Close()
	c.holdAhead(0)
	c.Mu.Lock()
	for c.writing {
		c.Changed.Wait()
	}
	c.Mu.Unlock()
}

// chooseFrontEnd reads the protocol header. A client that asks for an unknown version receives the 0-9-1 header.
func (c *Conn) chooseFrontEnd() bool {
	header, err := c.ReadHeader()
	if err != nil {
		return false
	}
	if protocol.StartsTLS([]byte(header)) {
		c.s.guard.Refused(c.Net.RemoteAddr(), c.Net.Listener, protocol.ErrSpeaksTLS)
		return false
	}
	for _, accept := range c.s.o.Versions {
		if c.front = accept(c, header); c.front != nil {
			return true
		}
	}
	_, _ = io.WriteString(c.Net, wire.Preamble)
	return false
}

// ServerProperties describes the broker to a client. Clients choose their features by the product and version. Celery,
// for example, raises its prefetch only if the product is RabbitMQ.
func (c *Conn) ServerProperties(version string) wire.Table {
	properties := wire.Table{
		"product": "RabbitMQ", "version": version, "platform": "Balsa " + c.s.o.Version,
		"information": "Balsa behaves as this version of RabbitMQ",
	}
	if c.s.o.ClusterName != nil {
		properties["cluster_name"] = c.s.o.ClusterName()
	}
	return properties
}

// Open completes the handshake.
func (c *Conn) Open(h Heartbeats) error {
	c.Mu.Lock()
	c.opened, c.ticks.Heartbeats = true, h
	if !c.Ended {
		c.tick = time.AfterFunc(h.Interval, c.onTick)
	}
	c.Mu.Unlock()
	_ = c.Net.SetReadDeadline(time.Time{})
	if c.stopping() {
		return c.reason
	}
	c.Log.Debug("AMQP client connected", "user", c.user(), "vhost", c.VHost)
	return nil
}

// Opened reports whether Open was called. Only the reader goroutine may call it.
func (c *Conn) Opened() bool { return c.opened }

// Go runs f on a pooled goroutine. The front end must wait for it before Serve returns.
func (c *Conn) Go(f func()) { c.s.tasks.Go(f) }

// Recover must be deferred. After a panic, it calls fail with an error for the client.
func (c *Conn) Recover(fail func(error)) {
	if p := recover(); p != nil {
		c.Log.Error("panic while serving an AMQP client", "panic", p, "stack", string(debug.Stack()))
		fail(&wire.Error{Code: wire.InternalError, Text: "the broker failed; its log says why"})
	}
}
