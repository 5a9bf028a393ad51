package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// Credentials tells a Mux which of its connections are still valid, if the broker's credentials change while it runs.
type Credentials interface {
	// Presented identifies the credential that Options.ClientTLS presents. It is empty for plaintext.
	Presented() string
	// Accepts reports whether a connection may be used. The certificate is the peer's, and has been verified at the
	// handshake. It is nil for plaintext.
	Accepts(peer *x509.Certificate) bool
}

const (
	// retireTime is how long an outdated link stays open for the calls that are in progress. New calls wait meanwhile.
	retireTime = 250 * time.Millisecond
	retirePoll = 2 * time.Millisecond
)

var errNewCredentials = errors.New("transport: the brokers' credentials have changed")

// Review closes the connections that Options.Credentials no longer accepts, and dials again where this broker has
// presented an earlier credential. It reports whether all connections were up to date. The Mux also calls it
// periodically, which finds the connections whose handshake overlapped with a change.
func (m *Mux) Review() (upToDate bool) {
	if m.o.Credentials == nil {
		return true
	}
	presented := m.o.Credentials.Presented()
	refused := func(c *conn) bool { return !m.accepts(c.nc) }

	// The goroutines start under the lock, so that Close waits for them.
	upToDate = true
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return false
	}
	for _, p := range m.peers {
		l := p.connected()
		if l == nil || (l.presented == presented && !slices.ContainsFunc(l.conns, refused)) {
			continue
		}
		upToDate = false
		if !l.retiring.Swap(true) {
			m.wg.Go(func() { l.retire(m.ctx) })
		}
	}
	for c := range m.inbound {
		if refused(c) {
			upToDate = false
			m.wg.Go(func() { c.bye(errNewCredentials) }) // a bare close would look like the end of this process
		}
	}
	return upToDate
}

// accepts reports whether the broker's present credentials allow a connection.
func (m *Mux) accepts(nc net.Conn) bool {
	if m.o.Credentials == nil {
		return true
	}
	if e, ok := nc.(*encrypted); ok {
		return m.o.Credentials.Accepts(e.peer)
	}
	return m.o.Credentials.Accepts(nil)
}

// retire closes a link when its calls have been answered, or after retireTime.
func (l *link) retire(ctx context.Context) {
	for end := time.Now().Add(retireTime); l.calls.Load() > 0 && time.Now().Before(end); {
		if retry.Sleep(ctx, retirePoll) != nil {
			break
		}
	}
	l.fail(errNewCredentials)
}

// beginCall returns the link for a call, and counts the call in link.calls. It waits for the successor of a link that
// is about to be closed.
func (p *peer) beginCall(ctx context.Context) (*link, error) {
	for {
		l, err := p.await(ctx, nil, 0, true)
		if err != nil {
			return nil, err
		}
		l.calls.Add(1)
		if !l.retiring.Load() {
			return l, nil
		}
		l.calls.Add(-1)
		select {
		case <-l.down:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: broker %d: %w", ErrUnreachable, p.node, ctx.Err())
		}
	}
}
