package listener

import (
	"errors"
	"net"
	"sync"
	"time"
)

// Limits of connections whose client has not logged in yet.
const (
	// LoginTime bounds a login, with the TLS handshake before it.
	LoginTime = 15 * time.Second
	// guestsPerHost is how many there are from one address. All together are a tenth of max.connections.
	guestsPerHost = 100
	// guestPatience is how long a client may take to log in while others wait for its place.
	guestPatience = time.Second
)

// The reasons why a connection ends before the login does.
var (
	ErrSlowLogin = errors.New("the client did not log in within " + LoginTime.String())
	ErrManyGuest = errors.New("too many connections that have not logged in")
)

// gate counts the connections whose clients have not logged in yet. If there are too many, a newcomer takes the place of a connection that does not
// get on, or of one from an address that has more of them. So a client can log in while others only hold connections.
type gate struct {
	mu     sync.Mutex // guards all below, and the guests
	guests map[string][]*guest
	count  int
}

// guest is a connection before its login is over.
type guest struct {
	gate  *gate
	host  string
	nc    net.Conn
	since time.Time
	timer *time.Timer
	out   error // why the connection was closed
}

// enter lets a connection in that must not be used any more when it returns an error.
func (g *gate) enter(nc net.Conn, host string, limit int) (*guest, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.guests == nil {
		g.guests = map[string][]*guest{}
	}
	mine := len(g.guests[host])
	if mine >= guestsPerHost || g.count >= limit {
		rival := host
		if mine < guestsPerHost {
			rival = g.busiest()
		}
		if !g.displace(rival, mine) {
			return nil, ErrManyGuest
		}
	}
	v := &guest{gate: g, host: host, nc: nc, since: time.Now()}
	v.timer = time.AfterFunc(LoginTime, func() { v.close(ErrSlowLogin) })
	g.guests[host] = append(g.guests[host], v)
	g.count++
	return v, nil
}

// busiest returns the address with the most guests.
func (g *gate) busiest() (host string) {
	for h, list := range g.guests {
		if host == "" || len(list) > len(g.guests[host]) {
			host = h
		}
	}
	return host
}

// displace closes a connection of an address in favour of a client whose address has so many. The oldest goes if it had time enough. Otherwise the
// newest goes, so that those before it can finish, but only if that is fair.
func (g *gate) displace(host string, mine int) bool {
	list := g.guests[host]
	switch {
	case len(list) == 0:
		return false
	case time.Since(list[0].since) >= guestPatience:
		list[0].endLocked(ErrManyGuest)
	case len(list) > mine+1:
		list[len(list)-1].endLocked(ErrManyGuest)
	default:
		return false
	}
	return true
}

// close closes the connection, unless the login is over.
func (v *guest) close(reason error) {
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	v.endLocked(reason)
}

// leave says that the login is over. It returns the error with which the gate has closed the connection before, if it has.
func (v *guest) leave() error {
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	v.endLocked(nil)
	return v.out
}

// endLocked forgets the guest, and closes its connection if there is a reason. The caller holds gate.mu.
func (v *guest) endLocked(reason error) {
	g := v.gate
	list := g.guests[v.host]
	for i, other := range list {
		if other != v {
			continue
		}
		v.timer.Stop()
		g.count--
		if len(list) == 1 {
			delete(g.guests, v.host)
		} else {
			g.guests[v.host] = append(list[:i:i], list[i+1:]...)
		}
		if v.out = reason; reason != nil {
			_ = v.nc.Close()
		}
		return
	}
}
