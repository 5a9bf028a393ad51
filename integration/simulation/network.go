package simulation

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Network contains the hosts of a simulation and the links between them. Each direction of a link can be cut, which
// silently blocks all traffic. TCP data stays in its connection until the link heals or one end closes the connection.
// Gossip packets are lost.
//
// One lock guards the whole network, so that a cut affects all connections at the same instant.
type Network struct {
	mu    sync.Mutex
	hosts map[string]*Host // running hosts by IP address
	links map[[2]string]*direction
	conns map[*conn]struct{}
	moved sync.Cond // wakes dialers when a link heals or a host starts or ends
	base  time.Duration

	// If machinesStay is true, connections to a killed process are refused. Otherwise they get no answer, as when a
	// container's address disappears.
	machinesStay bool
	refusing     map[string]bool // by IP
}

// direction is one direction of a link.
type direction struct {
	cuts  int // the number of active faults that cut this direction
	extra time.Duration
}

// NewNetwork returns a network with the given latency per message.
func NewNetwork(latency time.Duration) *Network {
	n := &Network{
		hosts: map[string]*Host{}, links: map[[2]string]*direction{}, conns: map[*conn]struct{}{}, base: latency,
		refusing: map[string]bool{},
	}
	n.moved.L = &n.mu
	return n
}

// Host is the network stack of one process, from its start until it is killed.
type Host struct {
	n         *Network
	ip        string
	listeners map[string]*listener
	gossip    *gossipTransport
	dead      bool
}

// Host attaches a new process at an IP address. The previous process at that address must have ended.
func (n *Network) Host(ip string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{n: n, ip: ip, listeners: map[string]*listener{}}
	n.hosts[ip] = h
	// Data that is still being sent to the previous process causes a reset.
	for c := range n.conns {
		if c.orphan && c.remote.ip == ip && c.out.bytes > 0 && !n.blocked(c.local.ip, ip) {
			c.reset()
		}
	}
	n.moved.Broadcast()
	return h
}

// Kill ends the host immediately. All of its calls fail, and it sends nothing more. The connections of its peers are
// reset, except after a power loss, when they just stop receiving data.
func (h *Host) Kill(power bool) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.dead {
		return
	}
	h.dead = true
	if n.hosts[h.ip] == h {
		delete(n.hosts, h.ip)
		n.refusing[h.ip] = n.machinesStay && !power
	}
	for _, l := range h.listeners {
		l.closeLocked()
	}
	for c := range n.conns {
		switch {
		case c.local == h:
			c.failLocked(net.ErrClosed)
		case c.remote != h:
		case power || n.blocked(h.ip, c.local.ip):
			c.orphan = true
		default:
			c.reset()
		}
	}
	if h.gossip != nil {
		h.gossip.closeLocked()
	}
	n.moved.Broadcast()
}

func (n *Network) direction(from, to string) *direction {
	d := n.links[[2]string{from, to}]
	if d == nil {
		d = &direction{}
		n.links[[2]string{from, to}] = d
	}
	return d
}

func (n *Network) blocked(from, to string) bool { return n.direction(from, to).cuts > 0 }

// Cut cuts one direction. Heal undoes one Cut.
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	n.direction(from, to).cuts++
	n.mu.Unlock()
}

// Heal undoes one Cut of a direction. Data that was held up in its connections is then delivered.
func (n *Network) Heal(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.direction(from, to).cuts--
	for c := range n.conns {
		if c.remote.ip == from && c.local.ip == to {
			c.in.kick()
		}
		if c.orphan && c.local.ip == from && c.remote.ip == to && n.hosts[to] != nil && c.out.bytes > 0 {
			c.reset()
		}
	}
	n.moved.Broadcast()
}

// Delay adds to the time that messages take in one direction.
func (n *Network) Delay(from, to string, extra time.Duration) {
	n.mu.Lock()
	n.direction(from, to).extra = extra
	n.mu.Unlock()
}

// Reset resets every connection between two hosts, and returns the number of connection ends that it reset.
func (n *Network) Reset(a, b string) (ends int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.local.ip == a && c.remote.ip == b || c.local.ip == b && c.remote.ip == a {
			c.reset()
			ends++
		}
	}
	return ends
}

// address is a net.Addr of the network.
type address string

func (address) Network() string  { return "simulated" }
func (a address) String() string { return string(a) }

// Listen listens at an address of this host.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if h.dead {
		return nil, net.ErrClosed
	}
	if h.listeners[addr] != nil {
		return nil, syscall.EADDRINUSE
	}
	l := &listener{h: h, addr: addr}
	l.cond.L = &h.n.mu
	h.listeners[addr] = l
	return l, nil
}

type listener struct {
	h      *Host
	addr   string
	cond   sync.Cond
	queue  []*conn
	closed bool
}

func (l *listener) Accept() (net.Conn, error) {
	l.h.n.mu.Lock()
	defer l.h.n.mu.Unlock()
	for {
		if l.closed {
			return nil, net.ErrClosed
		}
		if len(l.queue) > 0 {
			c := l.queue[0]
			l.queue = l.queue[1:]
			return c, nil
		}
		l.cond.Wait()
	}
}

func (l *listener) Close() error {
	l.h.n.mu.Lock()
	defer l.h.n.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.h.listeners, l.addr)
	for _, c := range l.queue {
		c.closeLocked()
	}
	l.cond.Broadcast()
}

func (l *listener) Addr() net.Addr { return address(l.addr) }

// Dial connects to an address. A running host that does not listen there refuses the connection. A host that is down or
// behind a cut link does not answer.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	ip, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		n.mu.Lock()
		n.moved.Broadcast()
		n.mu.Unlock()
	})
	defer stop()
	for (n.hosts[ip] == nil && !n.refusing[ip]) || n.blocked(h.ip, ip) || n.blocked(ip, h.ip) {
		if h.dead {
			return nil, net.ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return nil, &net.OpError{Op: "dial", Net: "simulated", Addr: address(addr), Err: err}
		}
		n.moved.Wait()
	}
	if trip := n.latency(h.ip, ip) + n.latency(ip, h.ip); trip > 0 {
		n.mu.Unlock()
		time.Sleep(trip)
		n.mu.Lock()
	}
	if h.dead {
		return nil, net.ErrClosed
	}
	to := n.hosts[ip]
	if to == nil || to.listeners[addr] == nil {
		return nil, &net.OpError{Op: "dial", Net: "simulated", Addr: address(addr), Err: syscall.ECONNREFUSED}
	}
	ab, ba := newStream(n), newStream(n)
	ours := &conn{n: n, local: h, remote: to, addr: addr, in: ba, out: ab}
	theirs := &conn{n: n, local: to, remote: h, addr: h.ip + ":0", in: ab, out: ba}
	ours.peer, theirs.peer = theirs, ours
	n.conns[ours], n.conns[theirs] = struct{}{}, struct{}{}
	l := to.listeners[addr]
	l.queue = append(l.queue, theirs)
	l.cond.Broadcast()
	return ours, nil
}

func (n *Network) latency(from, to string) time.Duration { return n.base + n.direction(from, to).extra }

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
		select {
		case s.wake <- struct{}{}:
		default:
		}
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
	addr          string // the address of the other end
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
		now, blocked := time.Now(), n.blocked(c.remote.ip, c.local.ip)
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
		case c.orphan && n.hosts[c.remote.ip] != nil && !n.blocked(c.local.ip, c.remote.ip) && !n.blocked(c.remote.ip, c.local.ip):
			c.reset()
			continue
		case c.peer.err != nil && !c.orphan && !n.blocked(c.local.ip, c.remote.ip) && !n.blocked(c.remote.ip, c.local.ip):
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
			if d := time.Until(at); d <= 0 {
				s.kick()
			} else if until := c.peer.readUntil; s.reading && len(s.chunks) == 1 && (until.IsZero() || at.Before(until)) {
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

func (c *conn) LocalAddr() net.Addr  { return address(c.local.ip + ":0") }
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
