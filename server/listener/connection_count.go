package listener

import (
	"sync"

	"github.com/balsa-broker/balsa/internal/memory"
)

// memoryLimit is the name of the one limit that is not a setting.
const memoryLimit = "the memory limit"

// connectionCount counts open connections, in total and by client address. The zero value is empty.
type connectionCount struct {
	mu     sync.Mutex // guards all below
	total  int
	byHost map[string]int
	calls  int // see Conn.BeginWait
}

// add counts a connection. If that would exceed a limit, it counts nothing and returns the name of the limit's setting.
func (t *connectionCount) add(host string, o *Options) (exceeded string) {
	c := o.Config()
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.total >= c.MaxConnections():
		return "max.connections"
	case !o.Memory.FitsConnections(memory.State{Connections: t.total + 1, WaitingCalls: t.calls}):
		return memoryLimit
	case t.byHost[host] >= c.MaxConnectionsFrom(host):
		return "max.connections.per.ip"
	}
	if t.byHost == nil {
		t.byHost = map[string]int{}
	}
	t.total++
	t.byHost[host]++
	return ""
}

// remove undoes a successful add.
func (t *connectionCount) remove(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total--
	t.byHost[host]--
	if t.byHost[host] == 0 {
		delete(t.byHost, host)
	}
}

func (t *connectionCount) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total
}

// WaitingCalls returns the number of calls between BeginWait and EndWait.
func (s *Server) WaitingCalls() int {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	return s.clients.calls
}

// BeginWait counts n calls that keep a goroutine while they wait, and reports whether they fit into memory. If so, the
// caller must call EndWait. Such calls share the memory for connections, but leave some for other clients.
func (c *Conn) BeginWait(n int) bool {
	t, budget := &c.s.clients, c.s.o.Memory
	t.mu.Lock()
	defer t.mu.Unlock()
	const spared = 32
	if !budget.FitsConnections(memory.State{
		Connections:  t.total + budget.Connections()/spared,
		WaitingCalls: t.calls + n,
	}) {
		return false
	}
	t.calls += n
	return true
}

// EndWait undoes a successful BeginWait.
func (c *Conn) EndWait(n int) {
	c.s.clients.mu.Lock()
	defer c.s.clients.mu.Unlock()
	c.s.clients.calls -= n
}
