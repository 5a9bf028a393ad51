package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"
)

// When the network between two brokers fails and a third broker reaches both, their connections pass through the third one:
//
//	dialler                         relay                     target
//	handshake, class relay    -->   connects to the target  -->
//	                          <--   verdict
//	TLS and handshake, as on a direct connection, copied byte for byte  -->
//
// The relay connects only to the cluster address of a broker with which it has a direct link. It sees no plain text of an encrypted link.

// direct is the route of a link that passes through no other broker.
const direct = -1

// errRelayLost replaces the errors of a relayed connection, because the relay may have closed it while the target is
// still running.
var errRelayLost = errors.New("transport: the connection through another broker ended")

// errDirectAgain ends a relayed link in favor of a direct link.
var errDirectAgain = errors.New("transport: the broker is reachable directly again")

// relayedConn is the dialler's end of a connection through a relay.
type relayedConn struct{ net.Conn }

func (c relayedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, relayError(err)
}

func (c relayedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, relayError(err)
}

func relayError(err error) error {
	if processGone(err) {
		return errRelayLost
	}
	return err
}

// directLink returns the live link to a broker, or nil if there is none or it is relayed.
func (m *Mux) directLink(node int32) *link {
	m.mu.RLock()
	p := m.peers[node]
	m.mu.RUnlock()
	if p == nil {
		return nil
	}
	if l := p.connected(); l != nil && l.via == direct {
		return l
	}
	return nil
}

// pickRelay chooses a broker to relay a connection to the target. It picks at random among the directly connected
// brokers, because some of them may be unable to reach the target too.
func (m *Mux) pickRelay(target int32) (via int32, ok bool) {
	if m.o.Relay == nil || !m.o.Relay(target) {
		return direct, false
	}
	var candidates []int32
	m.mu.RLock()
	for id, p := range m.peers {
		if l := p.connected(); id != target && l != nil && l.via == direct {
			candidates = append(candidates, id)
		}
	}
	m.mu.RUnlock()
	if len(candidates) == 0 {
		return direct, false
	}
	return candidates[rand.IntN(len(candidates))], true
}

// tunnel returns a connection to a broker's cluster port, relayed by the broker with the ID via.
func (m *Mux) tunnel(ctx context.Context, via, node int32) (net.Conn, error) {
	h := m.hello(classRelay, via)
	h.relayTo = node
	nc, _, err := m.connect(ctx, direct, h)
	if err != nil {
		return nil, fmt.Errorf("%w: broker %d does not relay: %v", errRelayLost, via, err) //nolint:errorlint // a refusal by the relay is none by the target
	}
	return relayedConn{nc}, nil
}

// dialTarget runs on the relaying broker, and connects to the broker that the dialing broker wants to reach.
func (m *Mux) dialTarget(node int32) (net.Conn, error) {
	if m.directLink(node) == nil {
		return nil, fmt.Errorf("%w: broker %d has no direct connection to broker %d", errNoRelay, m.o.Node, node)
	}
	nc, _, err := m.dialSocket(m.ctx, node)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoRelay, err)
	}
	return nc, nil
}

// errNoRelay is expected whenever a broker is down or isolated, and is not logged.
var errNoRelay = errors.New("transport: cannot relay")

// splice copies data between two connections until either ends. It needs no timeout: both brokers detect silence with
// their own pings, and TCP keepalive ends a connection whose other end has vanished.
func (m *Mux) splice(a, b net.Conn) {
	closeBoth := func() {
		_ = a.Close()
		_ = b.Close()
	}
	stop := context.AfterFunc(m.ctx, closeBoth)
	defer stop()
	m.wg.Go(func() {
		_, _ = io.Copy(a, b)
		closeBoth()
	})
	_, _ = io.Copy(b, a)
	closeBoth()
}

// dialError wraps an error from opening a socket, to distinguish it from a handshake error.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// dial makes a link. If the broker is not reachable directly, it tries a relay. If both fail, it returns the error of
// the direct attempt.
func (p *peer) dial() (*link, error) {
	l, err := p.dialLink(direct)
	if _, unreached := errors.AsType[dialError](err); !unreached || NotListening(err) {
		return l, err
	}
	if via, ok := p.m.pickRelay(p.node); ok {
		if l, err := p.dialLink(via); err == nil {
			return l, nil
		}
	}
	return nil, err
}

// leaveRelay ends a relayed link when a direct connection succeeds again. It returns when the link is down.
func (p *peer) leaveRelay(l *link) {
	tick := time.NewTicker(2 * p.m.o.PingInterval)
	defer tick.Stop()
	for {
		select {
		case <-l.down:
			return
		case <-tick.C:
		}
		// A handshake proves that the broker answers. It uses the relay class, because a connection of a link's class
		// would replace the link's connection at the peer.
		h := p.m.hello(classRelay, p.node)
		h.relayTo = p.node
		if nc, _, err := p.m.connect(p.m.ctx, direct, h); err == nil {
			_ = nc.Close()
			l.fail(errDirectAgain)
		}
	}
}
