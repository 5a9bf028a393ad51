package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/internal/work"
)

// stream is the data in transit in one direction of a connection. It has one reader at a time, which is usually
// waiting. The timer stream.due and the channel stream.wake wake the reader only when its data arrives.
type stream struct {
	room    sync.Cond // uses the network's lock; signals that a writer may continue
	chunks  []chunk
	bytes   int
	last    time.Time     // arrival of the newest chunk
	ended   bool          // the sender has closed; EOF follows the chunks
	due     *time.Timer   // fires when the first chunk arrives or the read deadline expires
	wake    chan struct{} // has capacity 1, and makes the reader check again
	reading bool
}

type chunk struct {
	at time.Time
	b  []byte
}

// window is the maximum number of bytes in transit in a stream.
const window = 1 << 20

func newStream(n *Network) *stream {
	s := &stream{wake: make(chan struct{}, 1), due: time.NewTimer(time.Hour)}
	s.due.Stop()
	s.room.L = &n.mu
	return s
}

// kick wakes the waiting reader and writers.
func (s *stream) kick() {
	s.room.Broadcast()
	if s.reading {
		work.Signal(s.wake)
	}
}

// await releases the network's lock and waits until there may be data to read. The argument until is the read deadline,
// or zero for none.
func (s *stream) await(until time.Time, blocked bool) {
	if len(s.chunks) > 0 && !blocked && (until.IsZero() || s.chunks[0].at.Before(until)) {
		until = s.chunks[0].at
	}
	if until.IsZero() {
		s.due.Stop()
	} else {
		s.due.Reset(time.Until(until))
	}
	s.reading = true
	mu := s.room.L
	mu.Unlock()
	select {
	case <-s.wake:
	case <-s.due.C:
	}
	mu.Lock()
	s.reading = false
}

// conn is one end of a connection.
type conn struct {
	n             *Network
	local, remote *Host
	addr          string     // the address of the other end
	dialed        *direction // from the dialer to the listener
	port          string     // of the listener
	peer          *conn
	in, out       *stream
	err           error // set when this end is closed or reset
	orphan        bool  // the other end died without notifying this one
	readUntil     time.Time
	writeUntil    time.Time
}

var errReset = &net.OpError{Op: "read", Net: "simulated", Err: syscall.ECONNRESET}

// reset fails this end as if the other side's kernel had sent a TCP reset.
func (c *conn) reset() { c.failLocked(errReset) }

func (c *conn) firewalled() bool { return c.dialed.ports[c.port] > 0 }

func (c *conn) failLocked(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	delete(c.n.conns, c)
	c.in.kick()
	c.out.kick()
}

func (c *conn) closeLocked() {
	if c.err != nil {
		return
	}
	c.failLocked(net.ErrClosed)
	c.out.ended = true
	c.out.kick()
}

func (c *conn) Read(p []byte) (int, error) {
	n, s := c.n, c.in
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		now, blocked := time.Now(), n.blocked(c.remote.ip, c.local.ip) || c.firewalled()
		switch {
		case c.err != nil:
			return 0, c.err
		case !c.readUntil.IsZero() && !now.Before(c.readUntil):
			return 0, os.ErrDeadlineExceeded
		case blocked:
		case len(s.chunks) > 0 && !s.chunks[0].at.After(now):
			k := copy(p, s.chunks[0].b)
			if k == len(s.chunks[0].b) {
				s.chunks[0].b = nil
				s.chunks = s.chunks[1:]
			} else {
				s.chunks[0].b = s.chunks[0].b[k:]
			}
			if s.bytes >= window {
				s.room.Broadcast()
			}
			s.bytes -= k
			return k, nil
		case len(s.chunks) == 0 && s.ended:
			return 0, io.EOF
		}
		s.await(c.readUntil, blocked)
	}
}

func (c *conn) Write(p []byte) (int, error) {
	n, s := c.n, c.out
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case c.err != nil:
			return 0, c.err
		case !c.writeUntil.IsZero() && !time.Now().Before(c.writeUntil):
			return 0, os.ErrDeadlineExceeded
		case c.orphan && n.hosts[c.remote.ip] != nil && n.connected(c.local.ip, c.remote.ip):
			c.reset()
			continue
		case c.peer.err != nil && !c.orphan && n.connected(c.local.ip, c.remote.ip) && !c.firewalled():
			c.failLocked(&net.OpError{Op: "write", Net: "simulated", Err: syscall.EPIPE})
			continue
		case s.bytes < window:
			s.bytes += len(p)
			at := time.Now().Add(n.latency(c.local.ip, c.remote.ip))
			if at.Before(s.last) {
				at = s.last
			}
			s.last = at
			s.chunks = append(s.chunks, chunk{at, append([]byte(nil), p...)})
			until := c.peer.readUntil
			if d := time.Until(at); d <= 0 {
				s.kick()
			} else if s.reading && len(s.chunks) == 1 && (until.IsZero() || at.Before(until)) {
				s.due.Reset(d)
			}
			return len(p), nil
		}
		c.awaitRoom()
	}
}

// awaitRoom releases the network's lock until a writer may continue or its deadline expires.
func (c *conn) awaitRoom() {
	if !c.writeUntil.IsZero() {
		defer time.AfterFunc(time.Until(c.writeUntil), func() {
			c.n.mu.Lock()
			c.out.room.Broadcast()
			c.n.mu.Unlock()
		}).Stop()
	}
	c.out.room.Wait()
}

func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.err != nil && errors.Is(c.err, net.ErrClosed) {
		return net.ErrClosed
	}
	c.closeLocked()
	c.err = net.ErrClosed
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return address(c.peer.addr) }
func (c *conn) RemoteAddr() net.Addr { return address(c.addr) }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.readUntil = t
	c.in.kick()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.writeUntil = t
	c.out.room.Broadcast()
	return nil
}
