package listener

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/balsa-broker/balsa/config"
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
	// Login says whether the front end must, or may, authenticate the client.
	Login config.Demand
	// Encrypted is set if the connection uses TLS.
	Encrypted bool
	// Memory is the connection's share of the budget for partial input.
	Memory *Account
	// View translates advertised addresses for this client. It is usually nil.
	View *View

	s      *Server
	writes writes
	ahead  []byte        // read from Conn, and not yet returned by Read
	login  *pendingLogin // set until the client has authenticated

	certified *auth.Identity // nil unless the client has shown a certificate
	probation *probation     // nil unless the connection arrived while admission was closed
	received  receiveBuffer
}

// Adopt returns a Conn for a connection that did not come through a port. Connection limits do not apply to it, but the memory budget does.
func (s *Server) Adopt(nc net.Conn, listener string, id auth.Identity) *Conn {
	c := &Conn{Conn: nc, Socket: nc, Listener: listener, Identity: id, s: s}
	c.Login = s.o.Guard.Door(listener).Login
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
func (c *Conn) Name() string {
	return c.Socket.RemoteAddr().String() + " -> " + c.Socket.LocalAddr().String()
}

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

// tlsHandshake is the first byte of a connection with TLS. No other protocol of a port begins with it.
const tlsHandshake = 0x16

// wantsTLS reports whether the connection must be encrypted. If the port only offers TLS, it waits for the client's
// first bytes, for at most the given time.
func (c *Conn) wantsTLS(demand config.Demand, wait time.Duration) (bool, error) {
	if demand != config.Offered {
		return demand == config.Required, nil
	}
	if wait >= 0 {
		_ = c.SetReadDeadline(time.Now().Add(wait))
		defer func() { _ = c.SetReadDeadline(time.Time{}) }()
	}
	if err := c.readAhead(); err != nil {
		return false, err
	}
	return c.ahead[0] == tlsHandshake, nil
}

// readAhead reads at least one byte, which Read returns later.
func (c *Conn) readAhead() error {
	more := make([]byte, firstRead)
	n, err := io.ReadAtLeast(c.Conn, more, 1)
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return net.ErrClosed // being idle is not an error of the client
	}
	c.ahead = append(c.ahead, more[:n]...)
	return err
}

// encrypt runs the TLS handshake. Afterwards c.Conn is the TLS connection.
func (c *Conn) encrypt(ctx context.Context, settings *tls.Config) (*tlsconn.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, auth.HandshakeTime)
	defer cancel()

	// Bytes that were read ahead belong to the handshake.
	below := c.Socket
	if len(c.ahead) > 0 {
		below = &replayedConn{c.Socket, io.MultiReader(bytes.NewReader(c.ahead), c.Socket)}
		c.ahead = nil
	}

	tc := tlsconn.Server(below, settings)
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	c.Conn = tc
	c.Encrypted = true
	return tc, nil
}

// replayedConn is a socket whose reader starts with bytes that were already taken from it.
type replayedConn struct {
	net.Conn
	reader io.Reader
}

func (c *replayedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }
