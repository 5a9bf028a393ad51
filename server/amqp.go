package server

import (
	"net"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/server/amqp"
	"github.com/balsa-broker/balsa/server/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// namedSocket is an open socket, and the name of its listener in the configuration.
type namedSocket struct {
	net.Listener
	name string
}

// tryAMQP checks that the AMQP ports can be opened, if they are configured explicitly.
func (s *Server) tryAMQP() error {
	if _, explicit := s.o.Config.AMQPListeners(); !explicit {
		return nil
	}
	sockets, err := s.listenAMQP()
	for _, l := range sockets {
		_ = l.Close()
	}
	return err
}

// listenAMQP opens the AMQP ports. If the default port is in use, for example by RabbitMQ, and was not configured
// explicitly, the broker runs without it.
func (s *Server) listenAMQP() (sockets []namedSocket, err error) {
	list, explicit := s.o.Config.AMQPListeners()
	for _, l := range list {
		socket, err := s.env.listen("amqp-listen", l.Address)
		if err != nil && !explicit {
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

// serveAMQP creates the AMQP server and opens the AMQP-only ports. The caller holds mu.
func (s *Server) serveAMQP(node *cluster.Node) (err error) {
	s.amqp, err = amqpconn.New(amqpconn.Options{
		Gateway: s.gateway, Queues: s.queues, Cluster: s.queues,
		Logger: s.o.Logger, Registry: s.registry, Version: s.o.Version,
		Versions:    []amqpconn.Version{amqp.Accept, amqp10.Version(s.queues, node)},
		Image:       node.Image,
		Changed:     node.Changed,
		Departing:   node.Departing,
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

// AMQPAddress returns the address of the first AMQP-only port. It is empty until the broker is ready, and if the broker
// has no such port.
func (s *Server) AMQPAddress() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.amqpSockets) == 0 {
		return ""
	}
	return s.amqpSockets[0].Addr().String()
}
