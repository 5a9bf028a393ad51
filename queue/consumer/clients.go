package consumer

import (
	"context"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// A ledger knows a consumer by its broker and a number. That broker remembers in memory who its latest consumers were.

type clientKey struct{}

// WithClient returns a context for Consume and Get that says who calls them.
func WithClient(ctx context.Context, c api.ConsumerInfo) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

const (
	// keptNames is how many of its latest consumers a broker remembers at least, and as many basic.gets. It keeps twice as many at most.
	keptNames = 10_000
	// maxLabel bounds what is kept of the name that a client gives to its connection.
	maxLabel = 100
)

// clientNames are the latest consumers of this broker. Gets have their own room, because they come at any rate.
type clientNames struct {
	mu              sync.Mutex // guards both
	consumers, gets generations
}

// generations forgets the older half of its names when the newer one is full.
type generations struct{ newer, older map[nameKey]namedClient }

// nameKey is unique in a process: a session gives no ID twice, also when it begins anew.
type nameKey struct {
	meta.PartitionKey
	id uint64
}

type namedClient struct {
	api.ConsumerInfo
	incarnation uint64
}

func (g *generations) put(k nameKey, n namedClient) {
	if g.newer == nil || len(g.newer) == keptNames {
		g.newer, g.older = map[nameKey]namedClient{}, g.newer
	}
	g.newer[k] = n
}

// rememberClient notes who a new consumer is.
func (s *Consumers) rememberClient(ctx context.Context, p *partitionConsumer) {
	c, _ := ctx.Value(clientKey{}).(api.ConsumerInfo)
	c.Tag, c.Get = p.consumer.o.Tag, p.once
	if len(c.Label) > maxLabel {
		c.Label = strings.Clone(c.Label[:maxLabel])
	}
	x := &s.names
	x.mu.Lock()
	defer x.mu.Unlock()
	g := &x.consumers
	if p.once {
		g = &x.gets
	}
	g.put(nameKey{p.session.key, p.id}, namedClient{c, s.Incarnation.Load()})
}

// ClientsOf returns who consumers of this broker were.
func (s *Consumers) ClientsOf(key meta.PartitionKey, holders []api.TraceConsumer) []api.ConsumerInfo {
	clients := make([]api.ConsumerInfo, len(holders))
	if session := s.knownSession(key); session != nil { // a consumer may outlive its name
		session.mu.Lock()
		for i, h := range holders {
			if p := session.parts[h.ID]; p != nil && h.Session == session.number {
				clients[i].Tag = p.consumer.o.Tag
			}
		}
		session.mu.Unlock()
	}
	x := &s.names
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, h := range holders {
		for _, m := range []map[nameKey]namedClient{x.consumers.newer, x.consumers.older, x.gets.newer, x.gets.older} {
			// An earlier process has given the same IDs to others.
			if n, ok := m[nameKey{key, h.ID}]; ok && (rpc.IncarnationOf(h.Session) == n.incarnation || rpc.IncarnationOf(h.Session) == s.Incarnation.Load()) {
				clients[i] = n.ConsumerInfo
			}
		}
	}
	return clients
}
