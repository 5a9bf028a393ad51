package bystander

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// allowanceBytes is what a client that does not read takes from its socket first. It covers every handshake.
const allowanceBytes = 8 << 10

// socket is a connection of some clients. It lets any client library play a consumer that does not read, and notices a
// disconnection that the library would hide by connecting again.
type socket struct {
	net.Conn
	clients   *clients
	forget    func() bool // keeps the end of the clients from closing the socket
	readBytes int
}

// dial opens a socket that is closed with the clients.
func (c *clients) dial(address string) (net.Conn, error) {
	var dialer net.Dialer
	if c.obstacle == notReading {
		dialer.Control = shrinkBuffers
	}
	conn, err := dialer.DialContext(c.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	// With a reset, the broker need not store what is left in the socket, and no port stays in TIME_WAIT.
	_ = conn.(*net.TCPConn).SetLinger(0)
	return &socket{Conn: conn, clients: c, forget: context.AfterFunc(c.ctx, func() { _ = conn.Close() })}, nil
}

func (s *socket) Read(b []byte) (int, error) {
	if s.clients.obstacle == notReading {
		if s.readBytes < allowanceBytes {
			b = b[:min(len(b), allowanceBytes-s.readBytes)]
		} else if err := s.clients.awaitResume(); err != nil {
			return 0, err
		}
	}

	n, err := s.Conn.Read(b)
	s.readBytes += n
	s.observe(n, err)
	return n, err
}

func (s *socket) Write(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	s.observe(n, err)
	return n, err
}

func (s *socket) observe(n int, err error) {
	s.clients.traffic.Add(int64(n))

	byClient := errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded)
	if err != nil && !byClient && s.clients.protected {
		s.clients.fail(fmt.Errorf("the broker has closed a connection that should stay open: %w", err))
	}
}

// SetReadDeadline keeps a library from taking its own pause for a broker that does not respond.
func (s *socket) SetReadDeadline(t time.Time) error {
	if s.clients.obstacle == notReading {
		return nil
	}
	return s.Conn.SetReadDeadline(t)
}

func (s *socket) Close() error {
	s.forget()
	return s.Conn.Close()
}
