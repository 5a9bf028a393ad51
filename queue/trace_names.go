package queue

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// A ledger knows a consumer by its broker and a number. That broker remembers in memory who its latest consumers were.

func holderOf(c ledger.Consumer) *api.TraceConsumer {
	return &api.TraceConsumer{Broker: c.Broker, Session: c.Number, ID: c.ID}
}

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
	// namesTime is how long a trace waits for the names from one broker.
	namesTime = 2 * time.Second
)

// names are the latest consumers of this broker. Gets have their own room, because they come at any rate.
type names struct {
	mu              sync.Mutex // guards both
	consumers, gets generations
}

// generations forgets the older half of its names when the newer one is full.
type generations struct{ newer, older map[nameKey]named }

// nameKey is unique in a process: a session gives no ID twice, also when it begins anew.
type nameKey struct {
	meta.PartitionKey
	id uint64
}

type named struct {
	api.ConsumerInfo
	run uint64
}

func (g *generations) put(k nameKey, n named) {
	if g.newer == nil || len(g.newer) == keptNames {
		g.newer, g.older = map[nameKey]named{}, g.newer
	}
	g.newer[k] = n
}

// remember notes who a new consumer is.
func (s *Service) remember(ctx context.Context, p *part) {
	c, _ := ctx.Value(clientKey{}).(api.ConsumerInfo)
	c.Tag, c.Get = p.consumer.o.Tag, p.once
	if len(c.Label) > maxLabel {
		c.Label = strings.Clone(c.Label[:maxLabel])
	}
	x := &s.lookups.names
	x.mu.Lock()
	defer x.mu.Unlock()
	g := &x.consumers
	if p.once {
		g = &x.gets
	}
	g.put(nameKey{p.x.key, p.id}, named{c, s.run.Load()})
}

// clientsOf returns who consumers of this broker were.
func (s *Service) clientsOf(key meta.PartitionKey, holders []api.TraceConsumer) []api.ConsumerInfo {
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
	x := &s.lookups.names
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, h := range holders {
		for _, m := range []map[nameKey]named{x.consumers.newer, x.consumers.older, x.gets.newer, x.gets.older} {
			// An earlier process has given the same IDs to others.
			if n, ok := m[nameKey{key, h.ID}]; ok && (runOf(h.Session) == n.run || runOf(h.Session) == s.run.Load()) {
				clients[i] = n.ConsumerInfo
			}
		}
	}
	return clients
}

// history asks the leader what happened to a message, and the brokers of its consumers who they were.
func (s *Service) history(ctx context.Context, key meta.PartitionKey, offset int64) (*History, error) {
	a, err := s.inquire(ctx, key, lookupQuestion{Trace: &offset})
	if err != nil {
		return nil, err
	}
	if a.History == nil {
		return nil, clusterwire.ErrMalformed
	}
	byBroker := map[int32][]*api.TraceConsumer{}
	for _, e := range a.History.Events {
		if h := e.Consumer; h != nil && s.node.Alive(h.Broker) {
			byBroker[h.Broker] = append(byBroker[h.Broker], h)
		}
	}
	var wg sync.WaitGroup
	for broker, holders := range byBroker {
		wg.Go(func() { s.askNames(ctx, broker, key, holders) })
	}
	wg.Wait()
	return a.History, nil
}

// askNames sets the Client of consumers of one broker. Without an answer they stay numbers.
func (s *Service) askNames(ctx context.Context, broker int32, key meta.PartitionKey, holders []*api.TraceConsumer) {
	ctx, cancel := context.WithTimeout(ctx, namesTime)
	defer cancel()
	var q lookupQuestion
	for _, h := range holders {
		q.Names = append(q.Names, *h)
	}
	question, _ := json.Marshal(q) // it has only numbers and texts
	answer, err := s.node.Call(ctx, broker, clusterwire.KindLookup, append(appendKey(nil, key), question...))
	var a lookupAnswer
	if err != nil || json.Unmarshal(answer, &a) != nil || len(a.Names) != len(holders) {
		return
	}
	for i, h := range holders {
		h.ConsumerInfo = a.Names[i]
	}
}
