// Package zeromq is the front end for ZeroMQ sockets. It opens the ports and dials the peers that the topics' settings
// list, and translates each type of socket into a publisher or consumer at the gateway.
//
// docs/design/zeromq.md explains the design.
package zeromq

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/gateway"
)

// checkInterval is how often ports are retried, and leaders, credentials and timeouts are checked.
const checkInterval = 250 * time.Millisecond

// Options configures a Server. All fields are required.
type Options struct {
	Gateway  *gateway.Gateway
	Node     *cluster.Node
	Queues   Queues
	Listener *listener.Server
	Listen   func(address string) (net.Listener, error)
	Dial     func(ctx context.Context, address string) (net.Conn, error)
	Peer     func(broker int32) api.Client // reaches the API of another broker
	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Queues is what the server asks the queue engine directly. It reaches messages only through the gateway.
type Queues interface {
	MaxMessageBytes() int
	ConsumerTimeout(vhost, name string) time.Duration
	Isolated() (changed <-chan struct{}, reason error)
}

// Server serves the ZeroMQ endpoints of one broker. All methods are safe for concurrent use.
type Server struct {
	Options
	metrics           *metrics
	subscriptionBytes atomic.Int64 // of all subscribers
	survey            survey
	keys              keyIndex

	ctx     context.Context // ends when Close is called
	cancel  context.CancelFunc
	running sync.WaitGroup
	conns   listener.Conns[*conn]

	mu        sync.Mutex  // guards the fields below
	seen      *meta.Image // the metadata that the endpoints reflect
	endpoints map[meta.TopicID][]*endpoint
}

// Start starts a server, and opens the ports of the existing endpoints.
func Start(o Options) *Server {
	s := &Server{
		Options: o, metrics: newMetrics(o.Registry),
		endpoints: map[meta.TopicID][]*endpoint{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.reconcile()
	s.running.Go(s.watch)
	return s
}

func (s *Server) watch() {
	for retry.Sleep(s.ctx, checkInterval) == nil {
		changed := s.Node.Changed()
		endpoints := s.reconcile()
		loginRequired := requiresLogin(s.Node.Image(), s.Node.Config())
		for _, c := range s.conns.List() {
			c.check(loginRequired)
		}
		if len(endpoints) == 0 {
			select {
			case <-changed:
			case <-s.ctx.Done():
			}
		}
	}
}

// reconcile opens and closes endpoints according to the newest metadata, and returns them.
func (s *Server) reconcile() (all []*endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil
	}
	img := s.Node.Image()
	for _, change := range img.TopicChanges(s.seen) {
		s.applyLocked(change)
	}
	s.seen = img
	claims := map[string]int{}
	for _, ofTopic := range s.endpoints {
		for _, e := range ofTopic {
			all = append(all, e)
			claims[e.Name()]++
		}
	}
	down := 0
	for _, e := range all {
		e.maintain(claims[e.Name()] > 1)
		if e.status().Problem != "" {
			down++
		}
	}
	s.metrics.down.Set(float64(down))
	return all
}

// applyLocked updates the endpoints of a topic. A peer keeps its connection unless the change concerns it.
func (s *Server) applyLocked(change meta.TopicChange) {
	var added []config.Endpoint
	if change.New != nil {
		added = config.EndpointsOf(change.New.Configs)
	}

	// Close the endpoints that were removed, and give the others their new options.
	var list []*endpoint
	for _, e := range s.endpoints[change.ID()] {
		i := slices.IndexFunc(added, func(setting config.Endpoint) bool { return setting.Name() == e.Name() })
		if i < 0 {
			e.close()
			continue
		}
		if e.configure(added[i]) {
			for c := range s.conns.All() {
				c.drainIfOutdated()
			}
		}
		list = append(list, e)
		added = slices.Delete(added, i, i+1)
	}

	for _, setting := range added {
		list = append(list, newEndpoint(s, change.New, setting))
	}
	delete(s.endpoints, change.ID())
	if len(list) > 0 {
		s.endpoints[change.ID()] = list
	}
}

// Endpoints returns the states of all endpoints, including those that were added just now.
func (s *Server) Endpoints() []api.Endpoint {
	list := []api.Endpoint{}
	lagging := s.laggingSubscribers()
	for _, e := range s.reconcile() {
		state := e.status()
		state.Lagging = lagging[e]
		list = append(list, state)
	}
	slices.SortFunc(list, func(a, b api.Endpoint) int { return cmp.Compare(a.Endpoint, b.Endpoint) })
	return list
}

// Connections lists the peers that have completed their handshakes.
func (s *Server) Connections() (list []api.Connection) {
	for _, c := range s.conns.List() {
		if c.ready.Load() {
			list = append(list, c.describe())
		}
	}
	return list
}

// CloseConnection closes the connection with this name, and reports whether there was one.
func (s *Server) CloseConnection(name string) bool {
	for _, c := range s.conns.List() {
		if c.name() == name {
			c.drain()
			return true
		}
	}
	return false
}

// Dismiss closes the endpoints of a departing broker, which drains their connections. It returns how many are still
// open. The endpoints open again if the broker stays.
func (s *Server) Dismiss() (remaining int) {
	s.reconcile()
	return len(s.conns.List())
}

// Close closes the ports, and drains the connections until ctx ends. All goroutines have ended when it returns.
func (s *Server) Close(ctx context.Context) {
	// The end of s.ctx makes each connection drain.
	s.conns.Refuse()
	s.mu.Lock()
	s.cancel()
	for _, ofTopic := range s.endpoints {
		for _, e := range ofTopic {
			e.close()
		}
	}
	s.mu.Unlock()

	_ = s.conns.Close(ctx, func(*conn) {}, func(c *conn) { c.end(net.ErrClosed) }) // each counts what it drops
	s.running.Wait()
}
