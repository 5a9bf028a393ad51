package consumer

import (
	"context"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// A ledger identifies a consumer only by its broker and a number. So that traces can show more, each gateway remembers
// its most recent consumers in memory.

type clientKey struct{}

// WithClient returns a context for Consume and Get that identifies the client in traces.
func WithClient(ctx context.Context, c api.ConsumerInfo) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

const (
	// keptNames is the minimum number of recent consumers that a broker remembers, and likewise of gets. It remembers
	// at most twice as many.
	keptNames = 10_000
	// maxLabel bounds the stored length of a client's connection name.
	maxLabel = 100
)

// clientNames holds the most recent consumers of this broker. Gets are kept apart, so that a high rate of gets cannot
// evict the consumers.
type clientNames struct {
	mu              sync.Mutex // guards consumers and gets
	consumers, gets generations
}

// generations is a bounded map. When the newer generation is full, it replaces the older one.
type generations struct{ newer, older map[nameKey]namedClient }

// nameKey is unique within a process: a session never reuses a consumer ID, even after it is restarted.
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

// rememberClient records the client of a new consumer.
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

// ClientsOf returns the clients of current or recent consumers of this broker.
func (s *Consumers) ClientsOf(key meta.PartitionKey, holders []api.TraceConsumer) []api.ConsumerInfo {
	clients := make([]api.ConsumerInfo, len(holders))
	// The name of a long-lived consumer may have been evicted, but its session still has the tag.
	if session := s.knownSession(key); session != nil {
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
			// An earlier process of this broker has used the same IDs for other consumers.
			if n, ok := m[nameKey{key, h.ID}]; ok && (rpc.IncarnationOf(h.Session) == n.incarnation || rpc.IncarnationOf(h.Session) == s.Incarnation.Load()) {
				clients[i] = n.ConsumerInfo
			}
		}
	}
	return clients
}
