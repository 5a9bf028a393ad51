package listener

import "sync"

// memoryLimit is the name of the one limit that is not a setting.
const memoryLimit = "the memory limit"

// connectionCount counts open connections, in total and by client address. The zero value is empty.
type connectionCount struct {
	mu     sync.Mutex // guards all below
	total  int
	byHost map[string]int
}

// add counts a connection. If that would exceed a limit, it counts nothing and returns the name of the limit's setting.
func (t *connectionCount) add(host string, o *Options) (exceeded string) {
	c := o.Config()
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.total >= c.MaxConnections():
		return "max.connections"
	case t.total >= o.Memory.Connections():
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
