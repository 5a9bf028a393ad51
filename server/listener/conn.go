package listener

import (
	"context"
	"net"

	"github.com/balsa-broker/balsa/internal/tlsconn"
	"github.com/balsa-broker/balsa/service/auth"
)

// Conn is a client connection as a front end receives it. It has passed the connection limits, and is encrypted if its
// listener uses TLS. Read starts with the client's first byte, even if the port has already read that byte to detect
// the protocol.
type Conn struct {
	// Conn is the socket, or the TLS connection on top of it. A front end may write to it directly, for example with sendfile.
	net.Conn
	// Socket is the connection below TLS. Closing it never blocks.
	Socket net.Conn
	// Listener is the listener's name in the configuration.
	Listener string
	// Identity is who the client is before it authenticates with SASL: anonymous, or the subject of its certificate.
	Identity auth.Identity
	// Memory is the connection's share of the budget for partial input.
	Memory *Account
	// View translates advertised addresses for this client. It is usually nil.
	View *View

	s      *Server
	writes writes
	ahead  []byte        // read from Conn, and not yet returned by Read
	login  *pendingLogin // set until the client has authenticated

	probation *probation // nil unless the connection arrived while admission was closed
	received  receiveBuffer
}

// Adopt returns a Conn for a connection that did not come through a port. Connection limits do not apply to it, but the memory budget does.
func (s *Server) Adopt(nc net.Conn, listener string, id auth.Identity) *Conn {
	c := &Conn{Conn: nc, Socket: nc, Listener: listener, Identity: id, s: s}
	c.Memory = s.budget.open(id.Host, func() {
		s.o.Guard.Refused(nc.RemoteAddr(), listener, ErrEvicted)
	})
	c.Memory.OnEvict(func() { _ = nc.Close() })
	return c
}

func (c *Conn) Read(b []byte) (int, error) {
	if len(c.ahead) == 0 {
		n, err := c.Conn.Read(b)
		c.noteRead(n)
		return n, err
	}
	n := copy(b, c.ahead)
	if c.ahead = c.ahead[n:]; len(c.ahead) == 0 {
		c.ahead = nil
	}
	return n, nil
}

// Name returns the name under which operators see the connection.
func (c *Conn) Name() string { return c.RemoteAddr().String() + " -> " + c.LocalAddr().String() }

// EndLogin reports that authentication has ended, so that the limits on unauthenticated connections no longer apply. If one of those limits has
// already closed the connection, it returns the reason. It must not be called concurrently.
func (c *Conn) EndLogin() error {
	login := c.login
	c.login = nil
	if login == nil {
		return nil
	}
	return login.leave()
}

// encrypt runs the TLS handshake. Afterwards c.Conn is the TLS connection.
func (s *Server) encrypt(ctx context.Context, c *Conn) (*tlsconn.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, auth.HandshakeTime)
	defer cancel()
	tc := tlsconn.Server(c.Socket, s.o.Guard.ServerTLS(c.Listener))
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	c.Conn = tc
	return tc, nil
}
