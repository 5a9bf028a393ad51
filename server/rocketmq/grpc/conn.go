package grpc

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/server/listener"
)

const (
	// maxStreams limits the calls in progress on one connection. A client queues the others.
	maxStreams = 256
	// streamWindow is how much of a request may arrive before its handler reads it.
	streamWindow = 64 << 10
	// maxHeaderBytes limits the metadata of a call. Clients send about 600 bytes.
	maxHeaderBytes = 8 << 10
	// writeTime is how long a client may leave a response unread.
	writeTime = 2 * time.Minute
	// stopTime is how long a connection that stops waits for its calls.
	stopTime = 5 * time.Second
)

// conn is a connection. Node.js shares one between all clients of a process.
type conn struct {
	s      *Server
	nc     *listener.Conn
	socket *socket
	input  input

	ctx    context.Context // ends when the connection accepts no more calls
	cancel context.CancelFunc

	calls   work.Group
	logins  chan struct{} // capacity 1; held during the first authentication of a client
	mu      sync.Mutex    // guards clients, and their fields calls, used and stopped
	clients map[clientKey]*client
}

func newConn(s *Server, nc *listener.Conn) *conn {
	c := &conn{s: s, nc: nc, socket: newSocket(nc), logins: make(chan struct{}, 1), clients: map[clientKey]*client{}}
	c.input.nc, c.input.turn = nc, make(chan struct{}, 1)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// serve runs the connection until it ends. Each has its own HTTP server, which can thus shut it down gracefully.
func (c *conn) serve() {
	server := &http.Server{
		Handler: c, Protocols: new(http.Protocols), MaxHeaderBytes: maxHeaderBytes,
		ReadHeaderTimeout: listener.LoginTime, IdleTimeout: max(c.s.config().ConnectionsMaxIdle(), 0),
		ErrorLog: slog.NewLogLogger(c.s.log.Handler(), slog.LevelDebug),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10,
			// Requests that wait for their turn must leave room for the one that is being read.
			MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: (maxStreams + 1) * streamWindow,
		},
	}
	server.Protocols.SetUnencryptedHTTP2(true) // The listener has ended TLS.
	_ = server.Serve(&handOver{c: c})          // It returns when the connection stops or is closed.

	// Tell the client to go elsewhere, and finish its calls.
	c.stop()
	ctx, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	_ = server.Shutdown(ctx) // After an error, the remaining calls are cut off.
	_ = c.socket.Close()

	c.calls.Close()
	c.calls.Wait()
	for _, cl := range c.clients {
		cl.close()
	}
}

// stop makes the connection accept no more calls, and ends those that wait.
func (c *conn) stop() { c.cancel() }

// kill closes the socket. It does not block, and may be called more than once.
func (c *conn) kill() {
	c.cancel()
	_ = c.nc.Socket.Close()
}

// handOver is the net.Listener that gives a connection to its HTTP server.
type handOver struct {
	c    *conn
	done bool
}

func (h *handOver) Accept() (net.Conn, error) {
	if !h.done {
		h.done = true
		return h.c.socket, nil
	}
	select {
	case <-h.c.ctx.Done():
	case <-h.c.socket.closed:
	}
	return nil, net.ErrClosed
}

func (h *handOver) Close() error   { return nil }
func (h *handOver) Addr() net.Addr { return h.c.nc.LocalAddr() }
