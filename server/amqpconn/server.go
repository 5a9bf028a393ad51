// Package amqpconn has what the front ends for AMQP 0-9-1 and AMQP 1.0 share: the list of connections, their buffers,
// heartbeats, logins and metrics. Its errors carry the reply codes of AMQP 0-9-1.
//
// A connection has a reader goroutine, which handles the client's frames, and a writer goroutine, which runs only while
// there is something to write. One lock guards what they share.
package amqpconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
)

// Options configures a Server.
type Options struct {
	Versions []Version
	// Gateway and Queues are required.
	Gateway *gateway.Gateway
	Queues  Queues
	// Cluster says when the broker may serve clients. If it is nil, clients are always served.
	Cluster     Cluster
	Logger      *slog.Logger          // nil: nothing is logged
	Registry    prometheus.Registerer // for the metrics; may be nil
	Version     string                // this broker's version, which clients are shown
	ClusterName func() string         // for the handshake; may be nil
	// Image returns the metadata, which has the limits of users and virtual hosts. If it is nil, there are no limits.
	Image func() *meta.Image
	// Changed returns a channel that is closed when there is newer metadata. If it is nil, connections outlast their
	// virtual host.
	Changed func() <-chan struct{}
	// Departing reports whether the broker is leaving the cluster, and so refuses new clients. It may be nil.
	Departing func() bool
}

// Server serves AMQP clients. All methods are safe for concurrent use.
type Server struct {
	o      Options
	q      Queues
	guard  *auth.Guard
	log    *slog.Logger
	m      *Metrics
	memory *memory.Budget

	ctx          context.Context // ends when Close gives up waiting
	cancel       context.CancelFunc
	conns        listener.Conns[*Conn]
	watching     sync.WaitGroup
	tasks        work.Workers // runs the writers and the asynchronous methods of all connections
	readingAhead atomic.Int64 // the read buffers of all connections, beyond those of idle ones

	mu      sync.Mutex       // guards the fields below; it is taken before the lock of conns
	owners  map[string]*Conn // the connections, by Conn.Owner
	entered map[string]bool  // the existing virtual hosts to which clients have connected
}

// New returns a server. It gets its clients from the listeners that use its Protocol.
func New(o Options) (*Server, error) {
	if o.Gateway == nil || o.Queues == nil {
		return nil, errors.New("amqp: Options.Gateway or Options.Queues is missing")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Image == nil {
		empty := meta.NewImage()
		o.Image = func() *meta.Image { return empty }
	}
	if o.Departing == nil {
		o.Departing = func() bool { return false }
	}
	s := &Server{
		o: o, q: o.Queues, log: loglevel.For(o.Logger, loglevel.AMQP), m: newMetrics(), memory: o.Gateway.Memory(),
		guard:  o.Gateway.Guard(),
		owners: map[string]*Conn{}, entered: map[string]bool{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if o.Registry != nil {
		if err := s.m.register(o.Registry, s); err != nil {
			return nil, fmt.Errorf("amqp: registering metrics: %w", err)
		}
	}
	s.watching.Go(s.watchBlocked)
	if o.Changed != nil {
		s.watching.Go(s.watchVHosts)
	}
	if o.Cluster != nil {
		o.Cluster.OnOwnerLost(s.closeOwner)
		s.watching.Go(s.watchIsolation)
	}
	return s, nil
}

// Protocol returns the hook with which a listener hands AMQP clients to the server. AMQP and Kafka can share a port,
// because no Kafka request starts with the bytes "AMQP": they would be a request length of more than 1 GB.
func (s *Server) Protocol() listener.Protocol {
	return listener.Protocol{
		Magic: "AMQP", Serve: s.ServeConn, ChecksAdmission: true, Refused: func(time.Duration) { s.m.refused.Inc() },
	}
}

// ServeConn serves one client, and closes its connection before it returns.
func (s *Server) ServeConn(link *listener.Conn) {
	// The lock keeps a connection from being added after Dismiss has found none.
	c := newConn(s, link)
	s.mu.Lock()
	added := !s.o.Departing() && s.conns.Add(c)
	if added {
		s.owners[c.Owner] = c
	}
	s.mu.Unlock()
	if !added {
		c.Kill()
		return
	}
	defer s.conns.Remove(c)

	c.serve()
	if c.Session != nil {
		c.Session.Close()
	}
	s.mu.Lock()
	delete(s.owners, c.Owner)
	s.mu.Unlock()
}

// eachOpen calls f with the lock of each connection that has completed its handshake.
func (s *Server) eachOpen(f func(*Conn)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns.All() {
		c.Mu.Lock()
		if c.opened {
			f(c)
		}
		c.Mu.Unlock()
	}
}

// Dismiss begins to close all connections as Close does, and returns how many are still open. It is called once
// Options.Departing is true, so no connection is added afterwards.
func (s *Server) Dismiss() (remaining int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns.All() {
		// A second Stop would interrupt the wait for the client's confirmation.
		if !c.stopping() {
			c.Stop(Forced("this broker is leaving the cluster"))
		}
	}
	return s.conns.Len()
}

// Close confirms the pending publishes of all clients and then asks them to connect to another broker. It kills the
// connections that remain when ctx ends. All goroutines of the server have ended when it returns.
func (s *Server) Close(ctx context.Context) error {
	stop := context.AfterFunc(ctx, s.cancel)
	err := s.conns.Close(ctx, func(c *Conn) { c.Stop(Forced("shutdown")) }, (*Conn).Kill)
	if err != nil {
		err = fmt.Errorf("amqp: clients were cut off: %w", err)
	}

	stop()
	s.cancel()
	s.tasks.Close()
	s.watching.Wait()
	return err
}

// Queues is what the server asks the queue engine directly. It reaches messages only through the gateway.
type Queues interface {
	MaxMessageBytes() int
	ConsumerTimeout(vhost, name string) time.Duration
	Blocked() (reason string, blocked bool)
	BlockedChanged() <-chan struct{}

	CleanName(vhost, name string) string
	Queue(vhost, name string) (queue.Declared, bool)
	CheckVHost(name string) error
	ConnectionClosed(owner string)
}
