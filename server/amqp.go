package server

import (
	"context"
	"net"
	"sync"

	"github.com/balsa-broker/balsa/amqp"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/kafka"
)

// namedSocket is an open socket, and the name of its listener in the configuration.
type namedSocket struct {
	net.Listener
	name string
}

// tryAMQP opens and closes the ports for AMQP clients if somebody asked for them.
func (s *Server) tryAMQP() error {
	if _, asked := s.o.Config.AMQPListeners(); !asked {
		return nil
	}
	sockets, err := s.listenAMQP()
	for _, l := range sockets {
		_ = l.Close()
	}
	return err
}

// listenAMQP opens the ports for AMQP clients. The default port may belong to a RabbitMQ on this machine: if nobody asked for it the broker goes on
// without it.
func (s *Server) listenAMQP() (sockets []namedSocket, err error) {
	list, asked := s.o.Config.AMQPListeners()
	for _, l := range list {
		socket, err := listen("amqp-listen", l.Address)
		if err != nil && !asked {
			s.o.Logger.Warn("no port of its own for AMQP clients; they can use the Kafka listeners", "err", err)
			return nil, nil
		}
		if err != nil {
			return sockets, err
		}
		sockets = append(sockets, namedSocket{socket, l.Name})
	}
	return sockets, nil
}

// serveAMQP makes the AMQP server and opens its own ports. The caller holds mu.
func (s *Server) serveAMQP(node *cluster.Node) (err error) {
	s.amqp, err = amqp.New(amqp.Options{
		Queues: s.queues, Cluster: s.queues, Guard: s.guard, Logger: s.o.Logger, Registry: s.registry, Version: s.o.Version,
		Listener:    s.listener,
		Image:       node.Image,
		ClusterName: func() string { return node.Image().ClusterName() },
	})
	if err != nil {
		return err
	}
	sockets, err := s.listenAMQP()
	s.amqpSockets = sockets
	for _, l := range sockets {
		s.ports = append(s.ports, s.listener.Listen(l.Listener, l.name, s.amqp.Protocol()))
	}
	return err
}

// closeClients ends the connections of all clients, within the time of ctx.
func closeClients(ctx context.Context, kafka *kafka.Server, amqp *amqp.Server) {
	var both sync.WaitGroup
	both.Go(func() { _ = kafka.Close(ctx) }) // clients ask another broker again for what was cut off
	both.Go(func() { _ = amqp.Close(ctx) })
	both.Wait()
}
