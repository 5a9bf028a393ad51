package mirror

import (
	"context"
	"net"
	"sync"
	"time"
)

// patientConn extends its read deadline whenever bytes arrive. The Kafka client sets one deadline for a whole response,
// and a source sends a batch whole, so a large batch would never cross a slow link.
type patientConn struct {
	net.Conn

	mu      sync.Mutex    // guards timeout, and orders the changes of the deadline
	timeout time.Duration // not positive if there is no deadline, or if it was set to interrupt a read
}

// dial opens a connection to a source.
func (s *Service) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := s.o.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &patientConn{Conn: conn}, nil
}

func (c *patientConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeout = time.Until(t)
	return c.Conn.SetReadDeadline(t)
}

func (c *patientConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeout = 0
	return c.Conn.SetDeadline(t)
}

func (c *patientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 && c.timeout > 0 {
		c.Conn.SetReadDeadline(time.Now().Add(c.timeout))
	}
	return n, err
}
