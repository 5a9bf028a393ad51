package server

import (
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/zeromq"
)

func (s *Server) serveZeroMQ() {
	s.zeroMQ.Store(zeromq.Start(zeromq.Options{
		Gateway: s.gateway, Node: s.node.Load(), Queues: s.queues,
		Listener: s.listener, Listen: s.env.listenTCP, Dial: s.env.dialTCP, Peer: s.peer,
		Logger: loglevel.For(s.o.Logger, loglevel.Broker), Registry: s.registry,
	}))
}

// zeroMQEndpoints returns nil until the broker serves clients.
func (s *Server) zeroMQEndpoints() []api.Endpoint {
	if z := s.zeroMQ.Load(); z != nil {
		return z.Endpoints()
	}
	return nil
}
