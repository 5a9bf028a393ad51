package base

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
)

// brokerDialer opens the connections of one client. A published port, a load balancer or a tunnel still accepts
// connections when its broker has died, and closes them at once. The client interprets that as a TLS mismatch and gives
// up. Once a broker has answered, TLS cannot be the reason, so the dialer reports an aborted connection, after which
// the client tries again.
type brokerDialer struct {
	connector *Connector
	answered  atomic.Bool
}

func (d *brokerDialer) dial(ctx context.Context, _, address string) (net.Conn, error) {
	conn, err := d.connector.open(ctx, address)
	if errors.Is(err, io.EOF) && d.answered.Load() {
		return nil, abortedError(nil)
	}
	if err != nil {
		return nil, err
	}
	return &brokerConn{Conn: conn, dialer: d}, nil
}

// open connects to an address, and performs the TLS handshake if TLS is configured.
func (a *Connector) open(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil || a.tls == nil {
		return conn, err
	}
	encrypted := tls.Client(conn, a.tlsFor(address))
	if err := encrypted.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, handshakeError{err}
	}
	return encrypted, nil
}

// handshakeError wraps a failed TLS handshake.
type handshakeError struct{ error }

func (e handshakeError) Unwrap() error { return e.error }

type brokerConn struct {
	net.Conn
	dialer *brokerDialer
	read   atomic.Bool // true once any data has been received
}

func (c *brokerConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch {
	case n > 0:
		c.read.Store(true)
	case errors.Is(err, io.EOF) && !c.read.Load() && c.dialer.answered.Load():
		err = abortedError(c.RemoteAddr())
	}
	return n, err
}

func abortedError(remote net.Addr) error {
	return &net.OpError{Op: "read", Net: "tcp", Addr: remote, Err: os.NewSyscallError("read", syscall.ECONNABORTED)}
}
