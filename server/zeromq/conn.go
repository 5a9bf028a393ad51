package zeromq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/server/listener"
)

// conn is the connection of one peer. It has a reader goroutine and a writer goroutine, which call its role.
type conn struct {
	s       *Server
	e       *endpoint
	link    *listener.Conn
	peer    string
	started time.Time

	ctx        context.Context
	end        context.CancelCauseFunc // closes the connection at once
	draining   atomic.Bool
	drainBegun chan struct{} // closed when draining is set
	wakeups    chan struct{} // tells the writer that there may be output

	// The handshake writes these fields, and then sets ready.
	options    *settings // those of the endpoint when the peer connected
	greeting   zmtp.Greeting
	curve      *zmtp.CurveServer // only during a CURVE handshake
	cipher     *zmtp.Cipher      // nil without CURVE
	socketName string
	socketType socketType
	role       role
	access
	ready atomic.Bool

	input
	pong           atomic.Pointer[[]byte] // a PONG for the writer
	recentWrite    int                    // the size of the writer's largest recent output
	received, sent atomic.Int64
}

// serve runs a connection, and drains it when ctx ends. It returns the reason if the broker has refused the peer.
func serve(ctx context.Context, e *endpoint, link *listener.Conn) error {
	c := &conn{
		s: e.s, e: e, link: link, peer: link.RemoteAddr().String(), started: time.Now(),
		drainBegun: make(chan struct{}), wakeups: make(chan struct{}, 1), options: e.options.Load(),
	}
	c.reader = zmtp.NewReader(c, c)
	c.ctx, c.end = context.WithCancelCause(context.Background())
	if !c.s.conns.Add(c) {
		return link.Close()
	}
	defer c.s.conns.Remove(c)
	defer context.AfterFunc(ctx, c.drain)()
	context.AfterFunc(c.ctx, func() { _ = link.Close() })
	link.Memory.Feeds(&c.s.Gateway.Memory().Publishes)
	link.Memory.OnEvict(func() { c.end(listener.ErrEvicted) })

	c.run()
	err := cmp.Or(link.EndLogin(), context.Cause(c.ctx))
	if isDisconnect(err) {
		return nil
	}
	e.noteRefused(c.peer, err)
	c.s.Gateway.Guard().Refused(link.RemoteAddr(), link.Listener, err)
	return err
}

func (c *conn) run() {
	defer c.recoverPanic()
	var writer sync.WaitGroup
	err := c.handshake()
	if c.role != nil {
		defer c.role.close()
	}
	if err == nil {
		c.ready.Store(true)
		c.e.countPeer(1)
		defer c.e.countPeer(-1)
		writer.Go(c.write)
		err = c.read()
		c.finishInput(err)
	}
	c.end(err)
	writer.Wait()
}

// check is called every checkInterval, always by the same goroutine.
func (c *conn) check(loginRequired bool) {
	if !c.ready.Load() {
		return
	}
	if loginRequired && !c.loggedIn && c.options.user == "" { // The cluster was closed after the handshake.
		c.end(errNeedsLogin)
	}
	if _, isolated := c.s.Queues.Isolated(); isolated != nil && !c.socketType.stays {
		c.end(isolated)
	}
	c.drainIfOutdated()
	c.role.tick()
}

func (c *conn) recoverPanic() {
	if p := recover(); p != nil {
		c.s.Logger.Error("panic while serving a ZeroMQ peer", "panic", p, "stack", string(debug.Stack()))
		c.end(errors.New("the broker failed; its log says why"))
	}
}

func isDisconnect(err error) bool {
	_, network := errors.AsType[*net.OpError](err)
	return network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed)
}

func (c *conn) name() string { return c.link.Name() }

func (c *conn) describe() api.Connection {
	software := fmt.Sprintf("ZMTP 3.%d", c.greeting.Minor)
	if c.cipher != nil {
		software += " with CURVE"
	}
	return api.Connection{
		Name: c.name(), Broker: c.s.Node.Self(), Protocol: api.ProtocolZeroMQ, Peer: c.peer, User: c.session.User(),
		Client: c.socketName + " " + c.e.queue.Name, Software: software,
		Connected: c.started, Received: c.received.Load(), Sent: c.sent.Load(),
	}
}
