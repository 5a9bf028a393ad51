// Package simnet is an in-memory network for tests in simulated time (testing/synctest). Its links can be cut and
// delayed, and its hosts can be killed.
package simnet

import (
	"context"
	"net"
	"strconv"
	"strings"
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
	// If MachinesStay is true, connections to a killed process are refused. Otherwise they get no answer, as when a
	// container's address disappears. Set it before the network is used.
	MachinesStay bool

	mu    sync.Mutex
	hosts map[string]*Host // running hosts by IP address
	links map[[2]string]*direction
	conns map[*conn]struct{}
	moved sync.Cond // wakes dialers when a link heals or a host starts or ends
	base  time.Duration

	refusing map[string]bool // by IP
	ports    int             // the number of ephemeral ports that have been assigned
}

// direction is one direction of a link.
type direction struct {
	cuts  int // the number of active faults that cut this direction
	extra time.Duration
	// ports counts the active faults that block the connections which are dialed in this direction, by port.
	ports map[string]int
}

// New returns a network with the given latency per message.
func New(latency time.Duration) *Network {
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
		n.refusing[h.ip] = n.MachinesStay && !power
	}
	for _, l := range h.listeners {
		l.closeLocked()
	}
	for c := range n.conns {
		switch {
		case c.local == h:
			c.failLocked(net.ErrClosed)
		case c.remote != h:
		case power && n.blocked(h.ip, c.local.ip): // Nobody is left to repeat what the cut holds up.
			c.orphan = true
			c.in.chunks, c.in.bytes = nil, 0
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

// Killed reports whether Kill has been called.
func (h *Host) Killed() bool {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	return h.dead
}

// ephemeralAddress returns an address of the host with a new port. The caller holds the network's lock.
func (h *Host) ephemeralAddress() string {
	const first, count = 32768, 32768
	h.n.ports++
	return net.JoinHostPort(h.ip, strconv.Itoa(first+h.n.ports%count))
}

func (n *Network) direction(from, to string) *direction {
	d := n.links[[2]string{from, to}]
	if d == nil {
		d = &direction{ports: map[string]int{}}
		n.links[[2]string{from, to}] = d
	}
	return d
}

func (n *Network) blocked(from, to string) bool { return n.direction(from, to).cuts > 0 }

func (n *Network) connected(a, b string) bool { return !n.blocked(a, b) && !n.blocked(b, a) }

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

// Block drops the traffic of all connections from one host to a port of another, as a firewall does. It returns the
// function that removes the block.
func (n *Network) Block(from, to, port string) (unblock func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.direction(from, to)
	d.ports[port]++
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		d.ports[port]--
		for c := range n.conns {
			if c.dialed == d {
				c.in.kick()
			}
		}
		n.moved.Broadcast()
	}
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

// Listen listens at an address of this host. Port 0 selects a new port.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if h.dead {
		return nil, net.ErrClosed
	}
	if strings.HasSuffix(addr, ":0") {
		addr = h.ephemeralAddress()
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
	ip, port, err := net.SplitHostPort(addr)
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
	dialed := n.direction(h.ip, ip)
	for (n.hosts[ip] == nil && !n.refusing[ip]) || !n.connected(h.ip, ip) || dialed.ports[port] > 0 {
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
		time.Sleep(trip) //nolint:forbidigo // the latency of the handshake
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
	ours := &conn{n: n, local: h, remote: to, addr: addr, in: ba, out: ab, dialed: dialed, port: port}
	theirs := &conn{n: n, local: to, remote: h, addr: h.ephemeralAddress(), in: ab, out: ba, dialed: dialed, port: port}
	ours.peer, theirs.peer = theirs, ours
	n.conns[ours], n.conns[theirs] = struct{}{}, struct{}{}
	l := to.listeners[addr]
	l.queue = append(l.queue, theirs)
	l.cond.Broadcast()
	return ours, nil
}

func (n *Network) latency(from, to string) time.Duration { return n.base + n.direction(from, to).extra }
