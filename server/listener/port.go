package listener

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/auth"
)

// maxHeld limits the connections that are kept waiting because their address is over its connection rate.
const maxHeld = 1000

// firstRead is how much a port reads at once while it detects the protocol. It covers a whole TLS ClientHello or HTTP request that was sent to the
// wrong port: closing a socket with unread bytes would send a reset, from which clients cannot diagnose their mistake.
const firstRead = 4 << 10

// Protocol is a front end, as a port sees it.
type Protocol struct {
	// Magic is the prefix by which a port recognizes the protocol's connections. The first protocol of a port does not need one.
	Magic string
	// Serve serves a connection until it ends, and closes it. On a listener with SASL it calls EndLogin after authentication.
	Serve func(*Conn)
	// Login makes the limits on unauthenticated connections apply even without SASL. Only the first protocol
	// of a port can set it.
	Login bool
	// ChecksAdmission is set if Serve calls Conn.CheckAdmission, so that it can refuse a client in its own terms. The
	// value of a port's first protocol applies to all.
	ChecksAdmission bool
	// GRPC is set for a port of gRPC clients, which negotiate HTTP/2 in TLS. Many use TLS by default without verifying
	// the certificate, so a listener without TLS offers a self-signed one. Only the first protocol of a port can set
	// it.
	GRPC bool
	// Refused is called when a limit refuses a connection. Its argument is positive if the limit is the connection
	// rate. Failed is called when a connection fails before its protocol is known. Both functions feed metrics, are
	// optional, and are called only for the first protocol of a port.
	Refused func(throttle time.Duration)
	Failed  func(error)
}

// Port accepts connections on one socket.
type Port struct {
	s         *Server
	socket    net.Listener
	name      string
	protocols []Protocol

	ctx    context.Context // ends when the port is closed
	cancel context.CancelFunc
	busy   sync.WaitGroup // the accept loop, and connections that no front end has received yet
}

// Listen serves clients on socket until the port is closed. The name selects the listener's settings. A connection goes
// to the protocol whose Magic it starts with, or to the first protocol if no Magic matches.
func (s *Server) Listen(socket net.Listener, name string, first Protocol, others ...Protocol) *Port {
	p := &Port{s: s, socket: socket, name: name, protocols: append([]Protocol{first}, others...)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.busy.Go(func() { s.accept(p.ctx, socket, name, p.admit) })
	return p
}

// Close closes the socket, and the connections that no front end has received yet. The front ends close the others.
func (p *Port) Close() {
	p.cancel()
	_ = p.socket.Close()
	p.busy.Wait()
}

// accept calls admit for each new connection, until the socket is closed or ctx ends. The calls may overlap.
func (s *Server) accept(ctx context.Context, socket net.Listener, name string, admit func(net.Conn)) {
	gate := s.newProxyGate(name, admit)
	defer gate.close()

	backoff := retry.Backoff{Min: time.Millisecond, Max: time.Second}
	for {
		nc, err := socket.Accept()
		if err == nil {
			backoff.Reset()
			gate.enter(nc)
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
		// The process has most likely run out of file descriptors. Wait until some are closed.
		s.o.Logger.Error("accepting a connection failed", "listener", name, "err", err)
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}

// admit starts serving a connection if the limits allow it.
func (p *Port) admit(nc net.Conn) {
	s, id := p.s, auth.IdentityFrom(nc.RemoteAddr())
	id.Operator = p.name == Local
	if !id.Operator {
		if limit := s.clients.add(id.Host, &s.o); limit != "" {
			p.refuseAt(limit, nc)
			return
		}
		if throttle := s.quotas.Connection(id.Host); throttle > 0 {
			s.clients.remove(id.Host)
			p.refuse(nc, throttle)
			return
		}
	}

	// While admission is closed, a few connections are served until their front end knows who they are.
	var trial *probation
	if !id.Operator && s.o.Memory.Closed() {
		if p.protocols[0].ChecksAdmission {
			trial = s.beginProbation(nc)
		}
		if trial == nil {
			s.clients.remove(id.Host)
			p.refuseAt(memoryLimit, nc)
			return
		}
	}

	p.busy.Add(1)
	go func() {
		if !id.Operator {
			defer s.clients.remove(id.Host)
		}
		defer trial.end()
		c := s.Adopt(nc, p.name, id)
		c.probation = trial
		p.serve(c)
	}()
}

// refuseAt logs which limit a connection exceeds, and closes it.
func (p *Port) refuseAt(limit string, nc net.Conn) {
	p.s.o.Logger.Warn("connection refused", "remote", nc.RemoteAddr(), "listener", p.name, "limit", limit)
	if limit == memoryLimit {
		p.s.o.Memory.NoteRefusal(auth.IdentityFrom(nc.RemoteAddr()).Host)
	}
	p.refuse(nc, 0)
}

// refuse closes a connection. It first keeps it open for the throttle time, so that the client does not reconnect at once.
func (p *Port) refuse(nc net.Conn, throttle time.Duration) {
	if refused := p.protocols[0].Refused; refused != nil {
		refused(throttle)
	}
	if throttle == 0 {
		_ = nc.Close()
		return
	}
	held := p.s.held.Add(1)
	p.busy.Go(func() {
		defer p.s.held.Add(-1)
		defer func() { _ = nc.Close() }()
		if held > maxHeld {
			return
		}
		select {
		case <-p.s.o.After(throttle):
		case <-p.ctx.Done():
		}
	})
}

// serve prepares a connection and runs its front end.
func (p *Port) serve(c *Conn) {
	defer c.Memory.Close()
	defer p.s.anonymous.remove(c)
	defer c.watchBuffers()()
	defer func() { _ = c.EndLogin() }()
	keepOpen := context.AfterFunc(p.ctx, func() { _ = c.Socket.Close() })
	protocol, err := p.prepare(c)
	keepOpen()
	if err != nil {
		p.fail(c, err)
	}
	p.busy.Done()
	if err == nil {
		defer p.watchCertificate(c)()
		c.View = p.s.viewOf(c.Socket)
		protocol.Serve(c)
	}
}

// watchCertificate closes a connection when its client's certificate is revoked, whatever protocol it speaks.
func (p *Port) watchCertificate(c *Conn) (forget func()) {
	if c.certified == nil {
		return func() {}
	}
	return p.s.o.Guard.Watch(*c.certified, func(reason error) {
		_ = c.Socket.Close()
		p.s.o.Guard.Refused(c.RemoteAddr(), p.name, reason)
	})
}

// fail logs and counts why a connection did not reach a front end, and closes it.
func (p *Port) fail(c *Conn, err error) {
	if reason := c.EndLogin(); reason != nil {
		err = reason
	}
	p.s.o.Guard.Refused(c.RemoteAddr(), p.name, err)
	if failed := p.protocols[0].Failed; failed != nil {
		failed(err)
	}
	_ = c.Close()
}

// prepare encrypts the connection if the listener uses TLS, and detects its protocol. A panic ends only this connection.
func (p *Port) prepare(c *Conn) (_ *Protocol, err error) {
	s := p.s
	defer func() {
		if v := recover(); v != nil {
			s.o.Logger.Error("panic while a client connects", "panic", v, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", v)
		}
	}()

	// The connection is listed before its door is read, so that it cannot slip past a door that closes meanwhile.
	if !c.Identity.Operator && !p.protocols[0].Login {
		s.anonymous.add(c)
	}
	door := s.o.Guard.Door(p.name)
	c.Login = door.Login
	mustLogIn := door.Login == config.Required || p.protocols[0].Login
	if mustLogIn {
		s.anonymous.remove(c)
	}

	// Connections that have proved nothing yet are limited in number and time.
	if door.TLS == config.Required || mustLogIn {
		limit := max(s.o.Config().MaxConnections()/10, 1)
		if c.login, err = s.logins.enter(c.Socket, c.Identity.Host, limit); err != nil {
			return nil, err
		}
	}

	demand := door.TLS
	if p.protocols[0].GRPC {
		demand = max(demand, config.Offered)
	}
	encrypted, err := c.wantsTLS(demand, s.o.Config().ConnectionsMaxIdle())
	if err != nil {
		return nil, err
	}
	if encrypted && door.TLS == config.Never {
		if _, err := c.encrypt(p.ctx, selfSigned); err != nil {
			return nil, err
		}
	} else if encrypted {
		tc, err := c.encrypt(p.ctx, p.serverTLS())
		if err != nil {
			return nil, err
		}
		c.Identity.Principal, err = s.o.Guard.CertificatePrincipal(tc.ConnectionState(), p.name)
		if err != nil && !mustLogIn { // with SASL, the certificate does not have to name a user
			return nil, err
		}

		// A certificate is a login, unless the listener's own protocol asks for SASL too.
		if err == nil && c.Identity.Principal != auth.Anonymous && (door.Imposed || !mustLogIn) {
			c.LoggedIn()
			c.Login = config.Never
			mustLogIn = p.protocols[0].Login
		}
		if c.Identity.Principal != auth.Anonymous {
			if c.Identity, err = s.o.Guard.OnListener(p.name, c.Identity); err != nil {
				return nil, err
			}
		}
		if state := tc.ConnectionState(); len(state.PeerCertificates) > 0 {
			c.Identity = c.Identity.WithCertificate(state)
			c.certified = new(c.Identity)
		}
	}

	if !mustLogIn {
		if c.Identity, err = s.o.Guard.OnListener(p.name, c.Identity); err != nil {
			return nil, err
		}
		if err := c.EndLogin(); err != nil {
			return nil, err
		}
	}
	return p.detect(c)
}

// detect reads the start of the connection to tell which protocol it speaks. It waits for at most
// connections.max.idle.ms.
func (p *Port) detect(c *Conn) (*Protocol, error) {
	if idle := p.s.o.Config().ConnectionsMaxIdle(); idle >= 0 {
		_ = c.SetReadDeadline(time.Now().Add(idle))
		defer func() { _ = c.SetReadDeadline(time.Time{}) }()
	}
	for {
		undecided := false
		for i := 1; i < len(p.protocols); i++ {
			switch magic, start := p.protocols[i].Magic, string(c.ahead); {
			case strings.HasPrefix(start, magic):
				return &p.protocols[i], nil
			case strings.HasPrefix(magic, start):
				undecided = true
			}
		}
		if !undecided {
			return &p.protocols[0], nil
		}
		if err := c.readAhead(); err != nil {
			return nil, err
		}
	}
}
