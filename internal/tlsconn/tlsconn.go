// Package tlsconn provides TLS connections that need few system calls and close promptly.
//
// crypto/tls writes each 16 KiB record separately. A Conn coalesces the records of one Write. Go has no kernel TLS
// (golang/go#44506), so sendfile is not possible. Reading ahead would save another 5 % of CPU time, but would cost a
// buffer per connection.
package tlsconn

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// recordBytes is the largest payload of a TLS record, and recordSpace is that record's size on the wire.
	recordBytes = 16 << 10
	recordSpace = recordBytes + 64
	recordAlert = 0x15
	// gatherRecords is how many records are sent together.
	gatherRecords = 16
	// closeTime limits how long Close waits to send close_notify to a client that is not reading. crypto/tls would wait
	// 5 s.
	closeTime = 50 * time.Millisecond
)

// Conn is a TLS connection. Like every net.Conn, it is safe for concurrent use. A caller that must not block closes the
// underlying connection instead of the Conn.
type Conn struct {
	*tls.Conn
	below *gatherer
}

// Server returns the server side of a connection, without performing the handshake.
func Server(nc net.Conn, c *tls.Config) *Conn {
	g := &gatherer{Conn: nc}
	return &Conn{tls.Server(g, c), g}
}

// Client returns the client side of a connection, without performing the handshake.
func Client(nc net.Conn, c *tls.Config) *Conn {
	g := &gatherer{Conn: nc}
	return &Conn{tls.Client(g, c), g}
}

// HandshakeContext performs the handshake. If the peer aborted it with an alert, the error names the alert.
func (c *Conn) HandshakeContext(ctx context.Context) error {
	err := c.Conn.HandshakeContext(ctx)
	if err == nil {
		c.below.ready.Store(true)
		return nil
	}
	// OpenSSL sends an unencrypted alert where crypto/tls expects an encrypted one, which crypto/tls reports as "bad
	// record MAC".
	if end := c.below.end; end[0] == recordAlert && end[1] == 3 && end[3] == 0 && end[4] == 2 {
		return &net.OpError{Op: "remote error", Net: "tcp", Err: tls.AlertError(end[6])}
	}
	return err
}

// Write encrypts b and sends it. After an error the connection cannot be used any more.
func (c *Conn) Write(b []byte) (int, error) {
	if len(b) <= recordBytes {
		return c.Conn.Write(b)
	}
	if err := c.Handshake(); err != nil { // handshake records must not be buffered together with b
		return 0, err
	}
	c.below.begin()
	n, err := c.Conn.Write(b)
	if flushed := c.below.send(); err == nil && flushed != nil {
		return 0, flushed
	}
	return n, err
}

// Close sends close_notify, if that is possible within closeTime, and closes the connection.
func (c *Conn) Close() error {
	c.below.closing.Store(true)
	return c.Conn.Close()
}

// gatherer wraps the underlying connection and coalesces the writes of crypto/tls.
type gatherer struct {
	net.Conn
	closing atomic.Bool
	ready   atomic.Bool // the handshake has finished
	// end holds the last bytes received during the handshake, enough for an unencrypted alert. Only the goroutine that
	// performs the handshake uses it.
	end [7]byte

	// mu guards the fields below and is held while writing. A Read of a TLS connection can write, too.
	mu      sync.Mutex
	writes  int     // Conn.Write calls in progress that coalesce records
	records *[]byte // buffered records, or nil
	failed  error   // first write error; a record may be partly sent, so nothing may follow
}

var buffers = sync.Pool{New: func() any { b := make([]byte, 0, gatherRecords*recordSpace); return &b }}

func (g *gatherer) begin() {
	g.mu.Lock()
	g.writes++
	g.mu.Unlock()
}

// send ends a coalesced write and flushes the buffered records.
func (g *gatherer) send() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.writes--
	return g.flush()
}

func (g *gatherer) flush() error {
	if g.records == nil {
		return g.failed
	}
	g.write(*g.records)
	*g.records = (*g.records)[:0]
	buffers.Put(g.records)
	g.records = nil
	return g.failed
}

func (g *gatherer) write(b []byte) {
	if g.failed == nil {
		_, g.failed = g.Conn.Write(b)
	}
}

func (g *gatherer) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if !g.ready.Load() && n >= len(g.end) {
		copy(g.end[:], b[n-len(g.end):])
	}
	return n, err
}

// Write buffers or sends one record.
func (g *gatherer) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	alone := g.writes == 0 || len(b) > recordSpace
	if g.records != nil && (alone || len(*g.records)+len(b) > cap(*g.records)) {
		_ = g.flush()
	}
	if g.failed == nil && !alone {
		if g.records == nil {
			g.records = buffers.Get().(*[]byte)
		}
		*g.records = append(*g.records, b...)
		return len(b), nil
	}
	if g.write(b); g.failed != nil {
		return 0, g.failed
	}
	return len(b), nil
}

// SetWriteDeadline shortens the deadline that crypto/tls sets for close_notify.
func (g *gatherer) SetWriteDeadline(t time.Time) error {
	if last := time.Now().Add(closeTime); g.closing.Load() && t.After(last) {
		t = last
	}
	return g.Conn.SetWriteDeadline(t)
}
