package listener

import (
	"sync"

	"github.com/balsa-broker/balsa/config"
)

// anonymousConns holds the connections that were admitted without a login, and have not logged in since.
type anonymousConns struct {
	mu    sync.Mutex // guards conns
	conns map[*Conn]struct{}
}

func (a *anonymousConns) add(c *Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conns == nil {
		a.conns = map[*Conn]struct{}{}
	}
	a.conns[c] = struct{}{}
}

func (a *anonymousConns) remove(c *Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.conns, c)
}

func (a *anonymousConns) each(visit func(*Conn)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for c := range a.conns {
		visit(c)
	}
}

// LoggedIn reports that the client has authenticated, although its listener only offers a login.
func (c *Conn) LoggedIn() { c.s.anonymous.remove(c) }

// Anonymous returns the names of the connections whose clients have not logged in.
func (s *Server) Anonymous() map[string]bool {
	names := map[string]bool{}
	s.anonymous.each(func(c *Conn) { names[c.Name()] = true })
	return names
}

// CloseAnonymous disconnects the clients without a login from the listeners that now require one.
func (s *Server) CloseAnonymous() {
	s.anonymous.each(func(c *Conn) {
		if s.o.Guard.Door(c.Listener).Login == config.Required {
			_ = c.Socket.Close()
		}
	})
}
