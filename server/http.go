package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/admin"
)

var errStarting = errors.New("the broker is starting")

// startHTTP creates the HTTP server, and listens if an address is configured. Its routes are available before the node
// has started. Clients can also reach these routes by tunneling HTTP through a Kafka listener (server/kafka/operator.go).
func (s *Server) startHTTP() error {
	security := admin.Security{Guard: s.guard}
	console := s.newConsole(security)
	s.http = admin.New(admin.Options{
		Security: security, Listener: s.listener, Console: console.Before, History: &s.history, Counters: s.counters,
		Ready: s.acceptsClients, Registry: s.registry, Pprof: s.o.Pprof, Version: s.o.Version, Logger: loglevel.For(s.o.Logger, loglevel.HTTP), Log: s.o.Tail,
		Config:   func() any { return admin.Settings(s.config()) },
		Status:   s.status,
		InSync:   s.inSync,
		Safety:   s.safety,
		Traffic:  s.whenStarted(func(n *cluster.Node) any { return s.traffic(n) }),
		Metadata: s.whenStarted(func(n *cluster.Node) any { return admin.Metadata(n) }),
		Raft:     s.whenStarted(func(n *cluster.Node) any { return n.RaftStatus() }),
		Kafka: func() (admin.KafkaNode, admin.Committed, bool) {
			n := s.node.Load()
			if n == nil {
				return nil, nil, false
			}
			return n, s.committedGroups, true
		},
		Guard:    s.guard,
		Clients:  clients{s},
		Doors:    doors{s},
		Memory:   s.memoryStatus,
		Holdups:  &s.memory.Holdups,
		Drops:    s.drops,
		Usage:    s.usage.Load,
		RocketMQ: rocketMQGroups{s},
		ZeroMQ:   s.zeroMQEndpoints,
		Mirrors:  s.mirrorService,
		Recovery: s.recover,
		Rebuild:  s.rebuild,
		Broker:   s.actOnBroker,
		Remote:   s.storeMaintenance.Load,
		Backups:  s.backupRoutes,
		Schemas:  s.schemaRoutes,

		Checklist:    s.checklist,
		CurveKeys:    s.curveKeys,
		Credentials:  brokerCredentials{s},
		Revocations:  s.revocations,
		Gateway:      s.startedGateway,
		MirrorChecks: &mirrorChecks{s: s, console: console},
		Management: func() http.Handler {
			if h := s.management.Load(); h != nil {
				return h
			}
			return nil
		},
	})
	var err error
	if s.httpAt, err = s.listenHTTP("http-listen", s.o.Config.HTTPListen(), s.http.Serve); err != nil {
		return err
	}
	_, err = s.listenHTTP("schema-listen", s.o.Config.SchemaListen(), s.http.ServeRegistry)
	return err
}

func (s *Server) revocations() *admin.Revocations {
	n := s.node.Load()
	if n == nil {
		return nil
	}
	return &admin.Revocations{Image: n.Image, SetParameters: n.Admin.SetParameters}
}

// listenHTTP serves the address of a flag unless it is empty, and returns the address of the socket.
func (s *Server) listenHTTP(flag, address string, serve func(net.Listener) error) (string, error) {
	if address == "" {
		return "", nil
	}
	socket, err := s.env.listen(flag, address)
	if err != nil {
		return "", err
	}
	go func() {
		if err := serve(socket); err != nil {
			s.fail(fmt.Errorf("--%s %s: %w", flag, address, err))
		}
	}()
	return socket.Addr().String(), nil
}

// whenStarted wraps a function that needs the cluster node. The wrapper returns nil while the node has not started.
func (s *Server) whenStarted(ask func(*cluster.Node) any) func() any {
	return func() any {
		if n := s.node.Load(); n != nil {
			return ask(n)
		}
		return nil
	}
}

// status provides /v1/cluster. It returns nil before the cluster node has started.
func (s *Server) status(q admin.StatusQuery) any {
	return s.whenStarted(func(n *cluster.Node) any {
		status := admin.Status(n, admin.MinISR(n.Config), q)
		if s.o.Dev {
			status.Dev = &api.DevCluster{DataDir: s.o.DevDir}
		}
		return status
	})()
}

// recover handles the route that recovers partitions which have lost a majority of their replicas. A negative partition
// means the whole topic.
func (s *Server) recover(ctx context.Context, topic string, partition, id int32, accept bool) (any, error) {
	n := s.node.Load()
	if n == nil {
		return nil, errStarting
	}
	if partition < 0 {
		return n.Recovery.RecoverPartitions(ctx, topic, accept)
	}
	return n.Recovery.RecoverPartition(ctx, topic, partition, id, accept)
}

func (s *Server) rebuild(ctx context.Context, topic string, partition, id int32, do bool) (any, error) {
	n := s.node.Load()
	if n == nil {
		return nil, errStarting
	}
	return n.Repair.RebuildReplica(ctx, topic, partition, id, do)
}

// actOnBroker drains or decommissions a broker, or only reports the progress.
func (s *Server) actOnBroker(ctx context.Context, id int32, do api.BrokerAction) (any, error) {
	n := s.node.Load()
	if n == nil {
		return nil, errStarting
	}
	state, err := n.Admin.ActOnBroker(ctx, id, do)
	if err == nil && state.State == api.StateDrained && state.Alive {
		state.Safety = new(n.Surveys.Safety(ctx).Of(id))
	}
	return state, err
}
