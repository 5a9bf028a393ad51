// Package rocketmq serves the clients of RocketMQ's remoting protocol. Every broker is both name server and gateway: it
// accepts any request, and asks the leader of the partition. docs/design/rocketmq.md explains the design.
//
// A connection has a reader goroutine, which starts the requests in order. Requests that wait continue on goroutines of
// their own, and are answered in any order.
package rocketmq

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/refusals"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/server/rocketmq/members"
	"github.com/balsa-broker/balsa/server/rocketmq/offsets"
	"github.com/balsa-broker/balsa/server/rocketmq/traffic"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// Options configure a Server. Only Gateways, Logger and Registry are optional.
type Options struct {
	Node *cluster.Node
	// Gateway is the only way to the messages.
	Gateway *gateway.Gateway
	Queues  Queues
	Logs    Logs
	// Searches serves the searches of other brokers, which share their kind of call with the server's own.
	Searches calls.Handler
	// FindCoordinator returns the broker that coordinates a group.
	FindCoordinator func(ctx context.Context, group string) (int32, error)
	// Gateways are the addresses that routes give for this broker. A broker without any still serves other gateways.
	Gateways []Gateway
	Logger   *slog.Logger
	Registry prometheus.Registerer

	FeatureOptions
}

// Queues is the part of the queue engine that the server uses directly. It moves no messages.
type Queues interface {
	StartTime(context.Context) (time.Time, error)
	Clock() (millis int64, trusted bool)
	CountDelivered(key meta.PartitionKey, bytes int)
}

// Logs is the part of a *reader.Reader that returns no messages.
type Logs interface {
	Range(context.Context, meta.PartitionKey) (reader.Range, error)
	Bounds(context.Context, meta.PartitionKey) (reader.Bounds, error)
	OffsetAt(ctx context.Context, key meta.PartitionKey, millis int64) (int64, error)
	StoreTime(ctx context.Context, t *meta.Topic, partition int32, offset int64) (int64, error)
	FirstTime(meta.PartitionKey) int64
	CheckFilter(reader.Filter) error
	CheckExactFilter(reader.Filter) error
}

// Server serves RocketMQ clients. All methods are safe for concurrent use.
type Server struct {
	o        Options
	node     *cluster.Node
	queues   Queues
	guard    *auth.Guard
	log      *slog.Logger
	m        *metrics
	handlers map[wire.Code]*countedHandler
	settings config.RocketMQClients
	traffic  *traffic.Meter

	logs      Logs
	offsets   *offsets.Store
	members   *members.Registry[*conn]
	directory directory
	backlog   backlog
	owed      owedMessages
	unheard   refusals.List // limits the logging of refusals that no client receives
	features  features

	ctx     context.Context // ends when Close stops waiting for clients
	cancel  context.CancelFunc
	conns   listener.Conns[*conn]
	tasks   work.Group   // see spawn
	workers work.Workers // runs the tasks and the writers of the connections
}

// New returns a server, which serves other brokers at once. It gets its clients from the ports that use its Protocol.
func New(o Options) (*Server, error) {
	if o.Node == nil || o.Queues == nil || o.FindCoordinator == nil || o.Gateway == nil || o.Logs == nil {
		return nil, errors.New("rocketmq: a required option is missing")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{
		o: o, node: o.Node, queues: o.Queues, logs: o.Logs, guard: o.Gateway.Guard(),
		log: loglevel.For(o.Logger, loglevel.RocketMQ),
		m:   newMetrics(), directory: directory{lock: make(chan struct{}, 1)},
		settings: o.Node.Config().RocketMQClients(), traffic: traffic.New(),
	}
	if o.Registry != nil {
		if err := s.m.register(o.Registry, s); err != nil {
			return nil, fmt.Errorf("rocketmq: registering metrics: %w", err)
		}
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.handlers = s.m.count(coreHandlers, featureHandlers, popHandlers, monitoringHandlers)
	s.offsets = offsets.New(s.askCoordinator, s.log)
	s.members = members.New[*conn](s.membersChanged)
	s.startFeatures()
	s.serveCalls()
	s.spawn(s.watchIsolation)
	s.spawn(s.sweep)
	return s, nil
}

func (s *Server) askCoordinator(ctx context.Context, group string, request kmsg.Request) (kmsg.Response, error) {
	node, err := s.o.FindCoordinator(ctx, group)
	if err != nil {
		return nil, err
	}
	return s.node.Forward(ctx, node, request)
}

// Protocol returns the hook with which a port hands its clients to the server. The protocol has no magic number, so it
// needs ports of its own.
func (s *Server) Protocol() listener.Protocol {
	return listener.Protocol{Serve: s.serveConn, Refused: func(time.Duration) { s.m.refused.Inc() }}
}

// serveConn serves one client, and closes its connection before it returns.
func (s *Server) serveConn(link *listener.Conn) {
	c := newConn(s, link)
	c.in, c.pullSlots = bufio.NewReaderSize(link, readBuffer), make(chan struct{}, pullsAtOnce)
	if !s.conns.Add(c) {
		c.kill()
		return
	}
	defer s.conns.Remove(c)
	c.serve()
}

// spawn runs a task on a goroutine that Close waits for. The task must return soon after s.ctx ends. spawn returns
// false, and does nothing, if the server is closed.
func (s *Server) spawn(task func()) bool {
	if !s.tasks.Enter() {
		return false
	}
	s.workers.Go(func() {
		defer s.tasks.Leave()
		task()
	})
	return true
}

// Isolated reports whether the broker is cut off from the cluster.
func (s *Server) Isolated() bool {
	isolated, _ := s.node.Lease.Isolated()
	return isolated
}

// watchIsolation closes all connections when the broker is cut off from the cluster, so that clients ask another name
// server.
func (s *Server) watchIsolation() {
	for {
		isolated, changed := s.node.Lease.Isolated()
		if isolated {
			for _, c := range s.conns.List() {
				c.kill()
			}
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

// Close stops reading requests, answers those in progress except for waiting pulls, and commits pending offsets. When
// ctx ends, it gives up on what remains. All goroutines of the server have ended when it returns.
func (s *Server) Close(ctx context.Context) {
	_ = s.conns.Close(ctx, (*conn).stop, (*conn).kill) // clients repeat the requests that were cut off
	s.offsets.Close(ctx)
	s.tasks.Close()
	s.cancel()
	s.tasks.Wait()
	s.workers.Close()
}
