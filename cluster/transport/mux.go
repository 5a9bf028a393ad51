package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/refusals"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// Mux is a broker's end of all connections between brokers. It serves the other brokers as soon as New returns.
type Mux struct {
	o       Options
	log     *slog.Logger
	session uint64 // random per process, to distinguish processes with the same node ID
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup // every goroutine
	tasks   work.Workers   // runs the handlers of calls

	mu          sync.RWMutex // guards the fields from closed to handshaking
	closed      bool
	peers       map[int32]*peer
	endpoints   map[uint64]*Endpoint
	handlers    map[uint8]Handler
	inbound     map[*conn]struct{}
	accepted    int                    // number of open inbound connections
	handshaking map[net.Conn]time.Time // inbound connections still in the handshake, with their accept times

	insecure   struct{ from, to refusals.List } // connections rejected because of TLS
	strangers  refusals.List                    // hosts whose TLS failed before they had named a broker
	evicted    refusals.List                    // hosts whose connections were closed by evictOldest
	calls      chan struct{}
	vitalCalls chan struct{} // see Options.VitalKinds
	counts     counts
	beats      workers
}

// Handler handles one kind of call. It owns payload, and the Mux owns the result.
type Handler func(ctx context.Context, from int32, payload []byte) ([]byte, error)

// New starts to serve on o.Listener. Close ends it.
func New(o Options) (*Mux, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	m := &Mux{
		o: o, log: o.Logger, session: rand.Uint64(), peers: map[int32]*peer{}, endpoints: map[uint64]*Endpoint{},
		handlers: map[uint8]Handler{}, inbound: map[*conn]struct{}{}, handshaking: map[net.Conn]time.Time{},
		calls: make(chan struct{}, o.MaxConcurrentCall), vitalCalls: make(chan struct{}, o.MaxConcurrentCall),
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.beats.start(m, 32)
	m.wg.Go(m.accept)
	m.wg.Go(m.tick)
	return m, nil
}

// Close ends every connection and request, closes the endpoints and the listener, and waits for the goroutines.
func (m *Mux) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		m.wg.Wait()
		return nil
	}
	m.closed = true
	m.cancel()
	m.tasks.Close()
	err := m.o.Listener.Close()
	endpoints, conns := slices.Collect(maps.Values(m.endpoints)), slices.Collect(maps.Keys(m.inbound))
	var links []*link
	for _, p := range m.peers {
		if l := p.link.Load(); l != nil {
			links = append(links, l)
		}
	}
	m.mu.Unlock()
	for _, e := range endpoints {
		_ = e.Close()
	}
	for _, c := range conns {
		c.fail(ErrClosed)
	}
	for _, l := range links {
		l.fail(ErrClosed)
	}
	m.wg.Wait()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	return err
}

// Connected reports whether there is a live connection to the broker.
func (m *Mux) Connected(node int32) bool { return m.linkTo(node) != nil }

// linkTo returns the live link to a broker, or nil.
func (m *Mux) linkTo(node int32) *link {
	m.mu.RLock()
	p := m.peers[node]
	m.mu.RUnlock()
	if p == nil {
		return nil
	}
	return p.connected()
}

// Connect starts maintaining a connection to a broker, so that its loss is detected. Any request does the same.
func (m *Mux) Connect(node int32) {
	if node != m.o.Node {
		_, _ = m.peer(node)
	}
}

// Handle sets the handler of one kind of call or notification. It panics if the kind already has one.
func (m *Mux) Handle(kind uint8, f func(ctx context.Context, from int32, payload []byte) ([]byte, error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.handlers[kind] != nil {
		panic(fmt.Sprintf("transport: kind %d is handled twice", kind))
	}
	m.handlers[kind] = f
}

func (m *Mux) handler(kind uint8) (Handler, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if f, ok := m.handlers[kind]; ok {
		return f, nil
	}
	return nil, fmt.Errorf("%w: kind %d on broker %d", ErrNoHandler, kind, m.o.Node)
}

func (m *Mux) endpoint(id uint64) (*Endpoint, error) {
	m.mu.RLock()
	e, ok := m.endpoints[id]
	m.mu.RUnlock()
	if !ok {
		return nil, fmt.Errorf("%w: broker %d has no replica %d", ErrUnknownReplica, m.o.Node, id)
	}
	return e, nil
}

func (m *Mux) accept() {
	pause := retry.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		nc, err := m.o.Listener.Accept()
		if err != nil {
			if m.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			m.log.Error("cannot accept connections from brokers", "error", err)
			if pause.Wait(m.ctx) != nil {
				return
			}
			continue
		}
		pause.Reset()
		m.mu.Lock()
		full := m.accepted >= m.o.MaxConns && !m.evictOldest()
		if !full {
			m.accepted++
			m.handshaking[nc] = time.Now()
		}
		m.mu.Unlock()
		if full {
			m.log.Error("too many connections from brokers", "limit", m.o.MaxConns, "from", nc.RemoteAddr().String())
			_ = nc.Close()
			continue
		}
		m.wg.Go(func() {
			m.handle(nc)
			m.mu.Lock()
			m.accepted--
			m.mu.Unlock()
		})
	}
}

// evictOldest closes the connection that has been in its handshake longest, so that idle connections cannot lock
// brokers out. It returns false if no connection is in its handshake. The caller holds mu.
func (m *Mux) evictOldest() bool {
	var oldest net.Conn
	for nc, since := range m.handshaking {
		if oldest == nil || since.Before(m.handshaking[oldest]) {
			oldest = nc
		}
	}
	if oldest == nil {
		return false
	}
	delete(m.handshaking, oldest)
	_ = oldest.Close()
	return true
}

// endHandshake records that a connection's handshake is over. It returns false if evictOldest has closed the
// connection.
func (m *Mux) endHandshake(nc net.Conn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, there := m.handshaking[nc]
	delete(m.handshaking, nc)
	return there
}

// handle serves one inbound connection until it ends.
func (m *Mux) handle(nc net.Conn) {
	noDelay(nc)
	socket := nc
	stop := context.AfterFunc(m.ctx, func() { _ = socket.Close() })
	var target net.Conn // set if this broker relays the connection
	nc, h, err := m.acceptHandshake(nc, func(node int32) (err error) {
		target, err = m.dialTarget(node)
		return err
	})
	if target != nil {
		defer func() { _ = target.Close() }()
	}
	if !stop() && err == nil {
		err = ErrClosed
	}
	if !m.endHandshake(socket) {
		if host, _, _ := net.SplitHostPort(socket.RemoteAddr().String()); m.evicted.Add(host, "") {
			m.log.Error("too many connections from brokers, so one that was still in its handshake was closed",
				"limit", m.o.MaxConns, "from", host)
		}
		return
	}
	if err != nil {
		if m.ctx.Err() == nil && !errors.Is(err, errNoRelay) {
			m.refuse(socket.RemoteAddr(), h, err)
		}
		lingerClose(socket)
		return
	}
	if h.class == classRelay {
		if target != nil {
			m.splice(nc, target)
		}
		_ = nc.Close()
		return
	}
	c := m.newConn(nc, h.class, false, h)
	if !m.enter(c) {
		c.fail(ErrClosed)
		return
	}
	defer m.leave(c)
	// Dial back, so that this broker detects the peer's failure, and reaches a peer that has just returned.
	if p, err := m.peer(h.node); err == nil && p.connected() == nil {
		p.dialSoon()
	}
	if h.class == classSnapshot {
		err := m.serveSnapshot(c)
		if err != nil && m.ctx.Err() == nil {
			m.log.Warn("snapshot not received", "peer", h.node, "error", err)
		}
		c.fail(ErrClosed)
		return
	}
	m.wg.Go(c.write)
	err = c.read()
	if errors.Is(err, errMalformed) || errors.Is(err, ErrRefused) {
		m.log.Error("protocol error", "peer", h.node, "connection", c.String(), "error", err)
		c.bye(err)
		<-c.done
		return
	}
	c.fail(err)
}

// refuse logs why a connection was rejected. TLS problems are logged once a minute, because the peer retries every
// second.
func (m *Mux) refuse(from net.Addr, h hello, err error) {
	e, isInsecure := errors.AsType[*insecure](err)

	// Without a hello, the peer may be a client with the wrong port, so Insecure does not list it. If it is a broker,
	// its own dial fails with a reason.
	if h.node < 0 {
		host, _, _ := net.SplitHostPort(from.String())
		if !isInsecure || m.strangers.Add(host, e.why) {
			m.log.Warn("connection to the cluster port refused", "from", from.String(), "error", err)
		}
		return
	}

	if errors.Is(err, errNotAdmitted) {
		return // this broker dials the peer too, and logs that refusal once
	}
	if !isInsecure || m.insecure.from.Add(fmt.Sprintf("broker %d", h.node), e.why) {
		m.log.Warn("connection from broker refused", "from", from.String(), "error", err)
	}
}

// Insecure returns the brokers whose connections recently failed because of encryption or certificates, with the
// reasons.
func (m *Mux) Insecure() map[string]string {
	out := m.insecure.from.Recent()
	maps.Copy(out, m.insecure.to.Recent())
	return out
}

// enter registers an inbound connection. It closes any older connection of the same broker, class and lane, which
// the peer has evidently abandoned.
func (m *Mux) enter(c *conn) bool {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return false
	}
	var old []*conn
	for o := range m.inbound {
		switch {
		case o.peer.node != c.peer.node || o.class != c.class || c.class == classSnapshot:
		case o.peer.lane == c.peer.lane:
			old = append(old, o)
		case o.peer.session == c.peer.session:
			c.received = o.received
		}
	}
	m.inbound[c] = struct{}{}
	m.mu.Unlock()
	for _, o := range old {
		o.fail(errors.New("replaced by a newer connection"))
	}
	return true
}

// dataConnOf returns the inbound data connection that is paired with the control connection c, or nil.
func (m *Mux) dataConnOf(c *conn) *conn {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for o := range m.inbound {
		if o.class == classData && o.peer.lane == 0 && o.peer.node == c.peer.node && o.peer.session == c.peer.session {
			return o
		}
	}
	return nil
}

func (m *Mux) leave(c *conn) {
	m.mu.Lock()
	delete(m.inbound, c)
	m.mu.Unlock()
}

// checkDuplicate rejects a handshake if another process with the same node ID has a recently active connection. A
// restarted broker is accepted, because its old connections have closed or fallen silent.
func (m *Mux) checkDuplicate(h hello) error {
	now := time.Now()
	var other *conn
	m.mu.RLock()
	for c := range m.inbound {
		if c.peer.node == h.node && c.peer.session != h.session && c.class != classSnapshot &&
			c.silence(now) < 2*m.o.PingInterval && c.ctx.Err() == nil {
			other = c
		}
	}
	m.mu.RUnlock()
	if other == nil {
		return nil
	}
	if other.peer.incarnation == h.incarnation {
		return fmt.Errorf("%w: another process of node id %d, with the same data dir (incarnation %x), was heard from %s less than %v ago; it may have ended since",
			ErrRefused, h.node, h.incarnation, other.nc.RemoteAddr(), 2*m.o.PingInterval)
	}
	return fmt.Errorf("%w: node id %d is used twice, by the data dirs with incarnation %x (connected from %s) and %x",
		ErrRefused, h.node, other.peer.incarnation, other.nc.RemoteAddr(), h.incarnation)
}

// tick sends pings, closes silent connections, and expires requests.
func (m *Mux) tick() {
	every := m.o.PingInterval / 4
	t := time.NewTicker(every)
	defer t.Stop()
	last, lastPing := time.Now(), time.Time{}
	var graceUntil time.Time
	for {
		select {
		case <-t.C:
		case <-m.ctx.Done():
			return
		}
		now := time.Now()
		if now.Sub(last) > every+m.o.SilenceTimeout/3 {
			// This process was paused or starved, so the peers' silence proves nothing.
			graceUntil = now.Add(m.o.SilenceTimeout)
		}
		last = now
		ping := now.Sub(lastPing) >= m.o.PingInterval
		if ping {
			lastPing = now
			m.Review()
		}
		var links []*link
		var conns, snapshots []*conn
		m.mu.RLock()
		for _, p := range m.peers {
			if l := p.connected(); l != nil {
				links = append(links, l)
			}
		}
		for c := range m.inbound {
			if c.class == classSnapshot {
				snapshots = append(snapshots, c)
			} else {
				conns = append(conns, c)
			}
		}
		m.mu.RUnlock()
		silent := func(c *conn, limit time.Duration) bool {
			return now.After(graceUntil) && c.silence(now) > limit
		}
		for _, l := range links {
			for _, c := range l.conns {
				if silent(c, c.silenceLimit()) {
					l.fail(fmt.Errorf("%w (%v)", errSilence, c.silenceLimit()))
					break
				}
				if ping {
					c.ping()
				}
				c.expire(now)
			}
		}
		heard := make(map[int32]bool)
		for _, c := range conns {
			if silent(c, c.silenceLimit()+2*m.o.PingInterval) {
				c.bye(errSilence)
			} else if c.class != classElection {
				heard[c.peer.node] = true
			}
		}
		// Snapshot connections carry no pings, so they are closed only if all connections from the peer are silent.
		// They must be closed then, because Raft is blocked while it reads a snapshot.
		for _, c := range snapshots {
			if !heard[c.peer.node] && silent(c, m.o.SilenceTimeout+2*m.o.PingInterval) {
				c.fail(errSilence)
			}
		}
	}
}
