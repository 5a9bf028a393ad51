package listener

import (
	"errors"
	"net"
	"sync"
	"time"
)

// Limits on connections that have not authenticated yet.
const (
	// LoginTime limits the duration of the TLS handshake and authentication together.
	LoginTime = 15 * time.Second
	// maxLoginsPerHost limits the pending logins of one address. The limit for all addresses is a tenth of
	// max.connections.
	maxLoginsPerHost = 100
	// loginGracePeriod is how long a client may take to authenticate while other clients wait for its slot.
	loginGracePeriod = time.Second
)

// The reasons why a connection is closed before it has authenticated.
var (
	ErrSlowLogin     = errors.New("the client did not log in within " + LoginTime.String())
	ErrTooManyLogins = errors.New("too many connections that have not logged in")
)

// loginLimiter limits the connections that have not authenticated yet. At the limit, a new connection replaces a
// connection that is too slow, or that comes from an address with more pending logins. A client can therefore log in
// even while other clients keep idle connections open.
type loginLimiter struct {
	mu      sync.Mutex // guards all below, and the fields of each pendingLogin
	pending map[string][]*pendingLogin
	count   int
}

// pendingLogin is a connection that has not finished authenticating.
type pendingLogin struct {
	limiter *loginLimiter
	host    string
	nc      net.Conn
	since   time.Time
	timer   *time.Timer
	out     error // why the connection was closed
}

// enter registers a new connection. If it returns an error, the caller must close the connection.
func (g *loginLimiter) enter(nc net.Conn, host string, limit int) (*pendingLogin, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pending == nil {
		g.pending = map[string][]*pendingLogin{}
	}
	mine := len(g.pending[host])
	if mine >= maxLoginsPerHost || g.count >= limit {
		rival := host
		if mine < maxLoginsPerHost {
			rival = g.busiest()
		}
		if !g.displace(rival, mine) {
			return nil, ErrTooManyLogins
		}
	}
	v := &pendingLogin{limiter: g, host: host, nc: nc, since: time.Now()}
	v.timer = time.AfterFunc(LoginTime, func() { v.close(ErrSlowLogin) })
	g.pending[host] = append(g.pending[host], v)
	g.count++
	return v, nil
}

// busiest returns the address with the most pending logins.
func (g *loginLimiter) busiest() (host string) {
	for h, list := range g.pending {
		if host == "" || len(list) > len(g.pending[host]) {
			host = h
		}
	}
	return host
}

// displace closes a pending login of host to make room for a new client. The argument mine is the number of pending
// logins from the new client's address. The oldest login of host is closed if its grace period is over. Otherwise the
// newest login is closed, so that the earlier logins can finish. That happens only if host has at least two more
// pending logins than the new client's address.
func (g *loginLimiter) displace(host string, mine int) bool {
	list := g.pending[host]
	switch {
	case len(list) == 0:
		return false
	case time.Since(list[0].since) >= loginGracePeriod:
		list[0].endLocked(ErrTooManyLogins)
	case len(list) > mine+1:
		list[len(list)-1].endLocked(ErrTooManyLogins)
	default:
		return false
	}
	return true
}

// close closes the connection, unless the login is over.
func (v *pendingLogin) close(reason error) {
	v.limiter.mu.Lock()
	defer v.limiter.mu.Unlock()
	v.endLocked(reason)
}

// leave ends the pending login. If the limiter has already closed the connection, it returns the reason.
func (v *pendingLogin) leave() error {
	v.limiter.mu.Lock()
	defer v.limiter.mu.Unlock()
	v.endLocked(nil)
	return v.out
}

// endLocked removes the pending login, and closes its connection if reason is not nil. The caller holds limiter.mu.
func (v *pendingLogin) endLocked(reason error) {
	g := v.limiter
	list := g.pending[v.host]
	for i, other := range list {
		if other != v {
			continue
		}
		v.timer.Stop()
		g.count--
		if len(list) == 1 {
			delete(g.pending, v.host)
		} else {
			g.pending[v.host] = append(list[:i:i], list[i+1:]...)
		}
		if v.out = reason; reason != nil {
			_ = v.nc.Close()
		}
		return
	}
}
