package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// peer maintains the outbound link to another broker. Once created, it redials indefinitely.
type peer struct {
	m    *Mux
	node int32
	kick chan struct{} // capacity 1; see dialSoon

	link       atomic.Pointer[link]
	forwarding *memory.Owner // counts the requests of CallWith until they are sent

	mu       sync.Mutex    // guards the fields below
	changed  chan struct{} // closed and replaced when link, failures or lastErr change
	failures uint64        // total number of failed attempts
	lastErr  error
	notifies []pendingNotify // notifications queued during the first attempt to connect
}

type pendingNotify struct {
	kind    uint8
	payload []byte
}

// peer returns the peer with the given node ID. If there is none yet, it creates the peer and starts dialing.
func (m *Mux) peer(node int32) (*peer, error) {
	if node == m.o.Node {
		return nil, fmt.Errorf("%w: broker %d does not dial itself", ErrUnreachable, node)
	}
	m.mu.RLock()
	p, ok := m.peers[node]
	m.mu.RUnlock()
	if ok {
		return p, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrClosed
	}
	if p, ok := m.peers[node]; ok {
		return p, nil
	}
	p = &peer{m: m, node: node, kick: make(chan struct{}, 1), changed: make(chan struct{})}
	p.forwarding = m.o.Memory.Forwarding.NewOwner()
	m.peers[node] = p
	m.wg.Go(p.run)
	return p, nil
}

func (p *peer) connected() *link {
	if l := p.link.Load(); l != nil && l.alive() {
		return l
	}
	return nil
}

// dialSoon ends the pause before the next dial.
func (p *peer) dialSoon() {
	work.Signal(p.kick)
}

// await returns the live link. If there is no link, it waits at most for the duration wait. If oneAttempt is set, it
// also gives up as soon as the next dial fails.
func (p *peer) await(ctx context.Context, stop <-chan struct{}, wait time.Duration, oneAttempt bool) (*link, error) {
	if l := p.connected(); l != nil {
		return l, nil
	}
	var timeout <-chan time.Time
	if wait > 0 {
		t := time.NewTimer(wait)
		defer t.Stop()
		timeout = t.C
	}
	p.mu.Lock()
	before := p.failures
	p.mu.Unlock()
	if oneAttempt {
		p.dialSoon()
	}
	for {
		p.mu.Lock()
		changed, failures, err := p.changed, p.failures, p.lastErr
		p.mu.Unlock()
		if l := p.connected(); l != nil {
			return l, nil
		}
		if oneAttempt && failures > before {
			return nil, fmt.Errorf("%w: broker %d: %w", ErrUnreachable, p.node, err)
		}
		select {
		case <-changed:
		case <-timeout:
			if err == nil {
				err = ErrTimeout
			}
			return nil, fmt.Errorf("%w: broker %d: %w", ErrUnreachable, p.node, err)
		case <-stop:
			return nil, ErrClosed
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: broker %d: %w", ErrUnreachable, p.node, ctx.Err())
		case <-p.m.ctx.Done():
			return nil, ErrClosed
		}
	}
}

const (
	minBackoff = 10 * time.Millisecond
	maxBackoff = time.Second
	// steady is how long a link must last to be redialed without a pause.
	steady = 2 * time.Second
)

// run dials the peer and redials after failures. It is the only caller of OnPeer for this peer.
func (p *peer) run() {
	var reported PeerEvent // the last event
	backoff := time.Duration(0)
	log := p.m.log.With("peer", p.node)
	for p.m.ctx.Err() == nil {
		began := time.Now()
		l, err := p.dial()
		if err == nil {
			since := time.Now()
			backoff = min(backoff, minBackoff)
			p.publish(l)
			if l.via == direct {
				p.m.insecure.to.Forget(fmt.Sprintf("broker %d", p.node))
				log.Info("connected to broker", "address", l.control.nc.RemoteAddr().String(), "version", l.control.peer.ver)
			} else {
				log.Warn("cannot reach broker directly: connected through another broker", "relay", l.via)
				p.m.wg.Go(func() { p.leaveRelay(l) })
			}
			reported = PeerEvent{Node: p.node, Up: true}
			p.m.o.OnPeer(reported)
			select {
			case <-l.down:
			case <-p.m.ctx.Done():
				l.fail(ErrClosed)
			}
			p.publish(nil)
			if p.m.ctx.Err() != nil {
				return
			}
			reported = PeerEvent{Node: p.node, Refused: processGone(l.err), Err: l.err}
			p.m.counts.lost.Add(1)
			log.Log(p.m.ctx, p.lossLevel(l.err), "connection to broker lost",
				"closed_by_peer", reported.Refused, "error", l.err)
			p.m.o.OnPeer(reported)
			if time.Since(since) > steady {
				backoff = 0
			}
			if backoff == 0 {
				backoff = minBackoff
				continue
			}
			p.pause(backoff)
		} else {
			if p.m.ctx.Err() != nil {
				return
			}
			p.m.counts.dialFailures.Add(1)
			if e, ok := errors.AsType[*insecure](err); ok {
				p.m.insecure.to.Add(fmt.Sprintf("broker %d", p.node), e.why)
			}
			if p.failed(err) {
				level := p.lossLevel(err)
				if errors.Is(err, errNoAddress) {
					level = min(level, slog.LevelInfo) // gossip has not found it yet, or has forgotten it
				}
				log.Log(p.m.ctx, level, "cannot reach broker", "error", err)
			}
			refused, ended := processGone(err), NotListening(err)
			if reported.Node != p.node || reported.Up || (refused && !reported.Refused) || ended != reported.Ended {
				reported = PeerEvent{Node: p.node, Refused: refused, Ended: ended, Err: err}
				p.m.o.OnPeer(reported)
			}
			backoff = min(max(2*backoff, minBackoff), maxBackoff)

			// A dial that has timed out needs no pause: a broker without its disk listens only briefly (rule 28).
			p.pause(backoff - time.Since(began))
		}
	}
}

// lossLevel returns the level at which a failed connection to the peer is logged. A planned stop does not explain a
// refused handshake, which comes from the next process.
func (p *peer) lossLevel(err error) slog.Level {
	if errors.Is(err, errNewCredentials) {
		return slog.LevelDebug
	}
	if p.m.o.Stopping(p.node) && !errors.Is(err, ErrRefused) && !errors.Is(err, errMalformed) {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// pause waits for d. A signal on p.kick shortens the wait, but not below minBackoff.
func (p *peer) pause(d time.Duration) {
	if retry.Sleep(p.m.ctx, minBackoff) != nil || d <= minBackoff {
		return
	}
	t := time.NewTimer(d - minBackoff)
	defer t.Stop()
	select {
	case <-t.C:
	case <-p.kick:
	case <-p.m.ctx.Done():
	}
}

// publish stores a new link, or nil after the link was lost. It first sends the queued notifications, so that they
// precede any new notification.
func (p *peer) publish(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l != nil {
		p.lastErr = nil
		for _, n := range p.notifies {
			p.m.sendNotify(l, n.kind, n.payload)
		}
	}
	p.notifies = nil
	p.link.Store(l)
	close(p.changed)
	p.changed = make(chan struct{})
}

// failed records a failed dial, and reports whether the reason has changed.
func (p *peer) failed(err error) (news bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	news = p.lastErr == nil || p.lastErr.Error() != err.Error()
	p.lastErr = err
	p.failures++
	p.notifies = nil
	close(p.changed)
	p.changed = make(chan struct{})
	return news
}

func (c *conn) reason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// cause returns the reason why this side closed the connection. If this side did not close it, cause returns err.
func cause(c *conn, err error) error {
	if r := c.reason(); r != nil {
		return r
	}
	return err
}

// dialConn makes one connection of a link or a snapshot.
func (m *Mux) dialConn(ctx context.Context, via int32, own hello) (*conn, error) {
	nc, h, err := m.connect(ctx, via, own)
	if err != nil {
		return nil, err
	}
	return m.newConn(nc, own.class, true, h), nil
}

// connect dials the broker with the ID own.want and performs the handshake. The argument via is the broker that relays
// the connection, or the constant direct.
func (m *Mux) connect(ctx context.Context, via int32, own hello) (nc net.Conn, h hello, err error) {
	var addr string
	if via == direct {
		nc, addr, err = m.dialSocket(ctx, own.want)
	} else {
		addr, _ = m.o.Resolve(own.want) // the certificate must be for this host
		nc, err = m.tunnel(ctx, via, own.want)
	}
	if err != nil {
		return nil, h, err
	}
	// Abort the handshake when ctx ends.
	socket := nc
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	if nc, err = m.secureTo(nc, addr); err == nil {
		h, err = m.dialHandshake(nc, own)
	}
	if !stop() && err == nil {
		err = ErrClosed
	}
	if err != nil {
		_ = socket.Close()
		return nil, h, err
	}
	return nc, h, nil
}

// dialSocket connects to a broker's cluster port.
func (m *Mux) dialSocket(ctx context.Context, node int32) (nc net.Conn, addr string, err error) {
	addr, ok := m.o.Resolve(node)
	if !ok {
		return nil, "", fmt.Errorf("%w of broker %d is known", errNoAddress, node)
	}
	routes := []string{addr}
	if m.o.Shortcut != nil {
		if shortcut, ok := m.o.Shortcut(node); ok {
			routes = []string{shortcut, addr}
		}
	}

	// The first failure is reported, because a later route may be outdated.
	ctx, cancel := context.WithTimeout(ctx, m.o.DialTimeout)
	defer cancel()
	var first error
	for _, route := range routes {
		if nc, err = m.o.Dial(ctx, route); err == nil {
			noDelay(nc)
			return nc, addr, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, "", dialError{first}
}

// NotListening reports whether a request failed because the broker's host refused the connection: the broker's process is not running.
func NotListening(err error) bool { return errors.Is(err, errConnRefused) }

func noDelay(nc net.Conn) {
	if t, ok := nc.(*net.TCPConn); ok {
		_ = t.SetNoDelay(true)
		_ = t.SetKeepAliveConfig(keepAlive)
	}
}

// processGone reports whether an error shows that the other process ended or does not listen, as opposed to silence.
func processGone(err error) bool {
	var bye *byeError
	if errors.As(err, &bye) || errors.Is(err, ErrRefused) || errors.Is(err, errMalformed) {
		return false
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) ||
		errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, io.ErrClosedPipe) ||
		isRefusedByOS(err)
}
