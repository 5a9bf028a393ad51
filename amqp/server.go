// Package amqp serves clients of AMQP 0-9-1, as RabbitMQ does. It translates between their connections and the queues of package queue, and
// stores nothing.
//
// A connection has a reader, which carries out what the client says, and a writer, which runs while there is something to write. One lock guards
// what they share.
package amqp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/listener"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Options of a Server.
type Options struct {
	Queues Queues
	// Cluster says when the broker may serve clients. Nil: always.
	Cluster Cluster
	// Guard says who clients are and what they may do. Nil: everybody may do everything.
	Guard *auth.Guard
	// Listener has the quotas and the memory budget that all protocols share. Nil: the server has its own, with the defaults.
	Listener    *listener.Server
	Logger      *slog.Logger          // nil: nothing is logged
	Registry    prometheus.Registerer // takes the metrics; nil: none are kept
	Version     string                // of this broker, for clients
	ClusterName func() string         // nil: clients are told none
	// Image returns the metadata, which has the limits of users and virtual hosts. Nil: there are no limits.
	Image func() *meta.Image
}

// Server serves AMQP clients. All methods are safe for concurrent use.
type Server struct {
	o   Options
	q   Queues
	log *slog.Logger
	m   *metrics

	ctx      context.Context // ends when Close gives up waiting
	cancel   context.CancelFunc
	serving  sync.WaitGroup
	watching sync.WaitGroup
	open     atomic.Int64           // connections
	blocked  atomic.Pointer[string] // why no messages are taken; nil: they are

	mu      sync.Mutex // guards all below
	conns   map[*conn]struct{}
	closing bool
}

// New makes a server. It gets its clients from the ports that listen with its Protocol.
func New(o Options) (*Server, error) {
	if o.Queues == nil {
		return nil, errors.New("amqp: Options.Queues is missing")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Image == nil {
		empty := meta.NewImage()
		o.Image = func() *meta.Image { return empty }
	}
	if o.Guard == nil {
		o.Guard = auth.Open()
	}
	if o.Listener == nil {
		o.Listener = listener.New(listener.Options{Guard: o.Guard, Logger: o.Logger})
	}
	s := &Server{
		o: o, q: o.Queues, log: loglevel.For(o.Logger, loglevel.AMQP), m: newMetrics(),
		conns: map[*conn]struct{}{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if o.Registry != nil {
		if err := s.m.register(o.Registry, s); err != nil {
			return nil, fmt.Errorf("amqp: registering metrics: %w", err)
		}
	}
	s.watching.Go(s.watchBlocked)
	s.watching.Go(s.watchRights)
	if o.Cluster != nil {
		o.Cluster.OnOwnerLost(s.closeOwner)
		s.watching.Go(s.watchIsolation)
	}
	return s, nil
}

// Protocol is how a port hands AMQP clients to the server. As the length of a Kafka request, its magic bytes would mean more than 1 GB, so
// both protocols can share a port.
func (s *Server) Protocol() listener.Protocol {
	return listener.Protocol{Magic: "AMQP", Serve: s.serveConn, Refused: func(time.Duration) { s.m.refused.Inc() }}
}

// serveConn serves one client, and closes its connection before it returns.
func (s *Server) serveConn(link *listener.Conn) {
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		_ = link.Close()
		return
	}
	c := newConn(s, link)
	s.conns[c] = struct{}{}
	s.serving.Add(1)
	s.open.Add(1)
	s.mu.Unlock()

	defer s.serving.Done()
	c.serve()
	if c.forget != nil {
		c.forget()
	}
	s.open.Add(-1)
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
}

// Close asks all clients to go to another broker, after it has confirmed what they published. It cuts those that are still there when ctx
// ends. Nothing of the server runs any more when it returns.
func (s *Server) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	for c := range s.conns {
		c.stop(forced("shutdown"))
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() { s.serving.Wait(); close(done) }()
	var err error
	select {
	case <-done:
	case <-ctx.Done():
		err = fmt.Errorf("amqp: clients were cut off: %w", ctx.Err())
	}
	s.cancel()
	s.mu.Lock()
	for c := range s.conns {
		c.kill()
	}
	s.mu.Unlock()
	<-done
	s.watching.Wait()
	return err
}

// forced is the error with which a broker ends a connection that did nothing wrong. Clients connect again.
func forced(reason string) error {
	return &wire.Error{Code: wire.ConnectionForced, Text: fmt.Sprintf("broker forced connection closure with reason '%s'", reason)}
}
