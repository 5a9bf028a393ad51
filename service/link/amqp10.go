package link

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// receipt is what a source needs in order to acknowledge a message.
type receipt struct {
	tag      uint64        // with AMQP 0-9-1
	offset   int64         // in a stream
	delivery *amqp.Message // with AMQP 1.0; it has no content
}

// connection10 is a connection of AMQP 1.0 with one session.
type connection10 struct {
	socket  *gatedConn
	conn    *amqp.Conn
	session *amqp.Session
}

// gatedConn is a socket whose reads wait while gate is locked. The client library buffers whatever it can read.
type gatedConn struct {
	net.Conn
	gate sync.RWMutex
}

func (c *gatedConn) Read(b []byte) (int, error) {
	c.gate.RLock()
	c.gate.RUnlock() //nolint:staticcheck // The lock is only waited for.
	return c.Conn.Read(b)
}

// connect10 opens a connection of AMQP 1.0, and calls attach to add its link. It later calls fail when it has ended.
func (e *endpoint) connect10(
	ctx context.Context, fail context.CancelCauseFunc, attach func(context.Context, *amqp.Session) error,
) (*connection10, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, connectTime, errNoAnswer)
	defer cancel()
	socket, err := e.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()

	c := &connection10{socket: &gatedConn{Conn: socket}}
	if c.conn, err = amqp.NewConn(ctx, c.socket, e.options10()); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("the handshake of AMQP 1.0 has failed: %w", err)
	}
	if c.session, err = c.conn.NewSession(ctx, nil); err == nil {
		err = attach(ctx, c.session)
	}
	if err != nil {
		c.close()
		return nil, err
	}

	go func() {
		<-c.conn.Done()
		fail(cmp.Or(c.conn.Err(), net.ErrClosed))
	}()
	return c, nil
}

func (e *endpoint) options10() *amqp.ConnOptions {
	u := e.uri()
	o := &amqp.ConnOptions{
		HostName: cmp.Or(u.Query.Get("hostname"), u.Host), IdleTimeout: 2 * e.heartbeat(),
		SASLType: amqp.SASLTypeAnonymous(), Properties: map[string]any{"connection_name": e.name()},
	}
	if u.VHost != meta.DefaultVHost {
		o.HostName = "vhost:" + u.VHost
	}

	switch {
	case u.Local:
	case u.UsesCertificate():
		o.SASLType = amqp.SASLTypeExternal("")
	case u.User != "":
		o.SASLType = amqp.SASLTypePlain(u.User, u.Password)
	}
	return o
}

// close ends the connection within closeTime. Ending the session first shows that the peer has all dispositions.
func (c *connection10) close() {
	defer time.AfterFunc(closeTime, func() { _ = c.socket.Close() }).Stop()
	if c.session != nil {
		_ = c.session.Close(context.Background()) // The peer handles a lost connection in the same way.
	}
	_ = c.conn.Close()
}
