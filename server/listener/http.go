package listener

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/tlsconn"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	// maxHTTPRequests limits the requests that handlers work on at once. Further requests wait.
	maxHTTPRequests = 128
	// maxHTTPConnections limits the open connections. It exceeds maxHTTPRequests, so a new connection can always
	// replace a connection whose request is not being handled.
	maxHTTPConnections = 512
)

// HTTP describes the front end of the HTTP port.
type HTTP struct {
	// Server serves the connections. RunHTTP sets its ConnContext and wraps its Handler. It must have keep-alives disabled, because limits
	// are applied to a connection's only request.
	Server *http.Server
	// Probe reports whether a request is a health check. Health checks are exempt from all limits, so their handlers
	// must be cheap.
	Probe func(*http.Request) bool
	// Refuse, if not nil, writes the response to a request that exceeds a limit. The default is plain text.
	Refuse func(w http.ResponseWriter, r *http.Request, status int, reason string)
}

// httpPort is the net.Listener from which an http.Server takes connections that are admitted and encrypted.
type httpPort struct {
	net.Listener
	s     *Server
	front HTTP
	ctx   context.Context // ends when the port is closed
	ready chan net.Conn
	slots chan struct{} // one element for each request that a handler works on
	// requests counts the connections whose request has arrived. The other ports have a separate count, so that
	// monitoring still works when clients have used up max.connections.
	requests connectionCount

	mu    sync.Mutex  // guards conns, and httpConn.working of each element
	conns []*httpConn // oldest first
}

// httpConn is a connection of the HTTP port.
type httpConn struct {
	*Conn
	port    *httpPort
	working bool // the connection's request holds one of the port's handler slots
}

// httpsConn lets net/http see the TLS state of a connection.
type httpsConn struct {
	*httpConn
	tls *tlsconn.Conn
}

func (c httpsConn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

type connKey struct{}

// RunHTTP serves HTTP on socket, and returns the error of http.Server.Serve. Shutting the server down closes the socket.
func (s *Server) RunHTTP(socket net.Listener, front HTTP) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if front.Refuse == nil {
		front.Refuse = func(w http.ResponseWriter, _ *http.Request, status int, reason string) { http.Error(w, reason, status) }
	}
	p := &httpPort{Listener: socket, s: s, front: front, ctx: ctx, ready: make(chan net.Conn), slots: make(chan struct{}, maxHTTPRequests)}
	front.Server.Handler = p.limit(front.Server.Handler)
	front.Server.ConnContext = func(ctx context.Context, nc net.Conn) context.Context {
		if encrypted, ok := nc.(httpsConn); ok {
			nc = encrypted.httpConn
		}
		return context.WithValue(ctx, connKey{}, nc)
	}
	go func() {
		defer cancel()
		s.accept(ctx, socket, config.HTTPName, p.admit)
	}()
	return front.Server.Serve(p)
}

func (p *httpPort) Accept() (net.Conn, error) {
	select {
	case nc := <-p.ready:
		return nc, nil
	case <-p.ctx.Done():
		return nil, net.ErrClosed
	}
}

// admit never refuses a connection, because it may carry a health check. If the port is full, another connection is closed instead.
func (p *httpPort) admit(nc net.Conn) {
	c := &httpConn{Conn: p.s.Adopt(nc, config.HTTPName, auth.IdentityFrom(nc.RemoteAddr())), port: p}
	p.mu.Lock()
	if len(p.conns) >= maxHTTPConnections {
		p.displace()
	}
	p.conns = append(p.conns, c)
	p.mu.Unlock()
	go p.prepare(c)
}

// displace closes the oldest waiting connection of the address that has the most waiting connections. The caller holds mu.
func (p *httpPort) displace() {
	waiting, most := map[string]int{}, 0
	for _, c := range p.conns {
		if !c.working {
			waiting[c.Identity.Host]++
			most = max(most, waiting[c.Identity.Host])
		}
	}
	i := slices.IndexFunc(p.conns, func(c *httpConn) bool { return !c.working && waiting[c.Identity.Host] == most })
	_ = p.conns[i].Socket.Close()
	p.conns = slices.Delete(p.conns, i, i+1)
}

// prepare encrypts a connection if the port uses TLS, and passes it to Accept.
func (p *httpPort) prepare(c *httpConn) {
	// Read the first bytes even if TLS is required, because the handshake would not reveal a plain request's URL.
	var ready net.Conn = c
	demand := p.s.o.Guard.Door(config.HTTPName).TLS
	encrypted := false
	if demand == config.Offered || demand == config.Required {
		var err error
		if encrypted, err = c.wantsTLS(config.Offered, auth.HandshakeTime); err != nil {
			_ = c.Close()
			return
		}
	}

	if encrypted || demand == config.Required {
		first := c.ahead
		tc, err := c.Conn.encrypt(p.ctx, p.s.o.Guard.ServerTLS(c.Conn.Listener))
		if err != nil {
			if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
				_, _ = io.WriteString(c.Socket, answerWithoutTLS(first))
			}
			p.s.o.Guard.Refused(c.RemoteAddr(), c.Listener, err)
			_ = c.Close()
			return
		}
		ready = httpsConn{c, tc}
	}
	select {
	case p.ready <- ready:
	case <-p.ctx.Done():
		_ = c.Close()
	}
}

// answerWithoutTLS returns the response to a plain request on a port that requires TLS, given its first bytes. The
// links of alerts lead to the manual, so such a request is redirected. Any other client may be sending its password in
// clear text, and must notice that.
func answerWithoutTLS(first []byte) string {
	// A browser sends Host as its first header, and the rest of its request may be cut off.
	lines := strings.SplitN(string(first), "\r\n", 3)
	head := strings.Join(lines[:len(lines)-1], "\r\n") + "\r\n\r\n"
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(head)))
	if err != nil || r.Method != http.MethodGet || r.Host == "" || !strings.HasPrefix(r.URL.Path, "/docs/") {
		return "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
	}

	target := url.URL{Scheme: "https", Host: r.Host, Path: r.URL.Path}
	return "HTTP/1.0 307 Temporary Redirect\r\nLocation: " + target.String() + "\r\n\r\n"
}

func (c *httpConn) Close() error {
	p := c.port
	p.mu.Lock()
	if i := slices.Index(p.conns, c); i >= 0 {
		p.conns = slices.Delete(p.conns, i, i+1)
	}
	p.mu.Unlock()
	return c.Conn.Close()
}

// CloseWrite is called by net/http so that a client receives the response to a request whose body was not read.
func (c *httpConn) CloseWrite() error {
	if half, ok := c.Conn.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
