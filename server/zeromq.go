package server

import (
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/server/zeromq"
)

// maxDoorsNamed limits the ZeroMQ ports that the checklist names.
const maxDoorsNamed = 10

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

// curveKeys returns nil until the broker serves clients.
func (s *Server) curveKeys() admin.CurveKeys {
	if z := s.zeroMQ.Load(); z != nil {
		return z
	}
	return nil
}

// withZeroMQDoors adds the ZeroMQ ports to the item client-security. They are in the metadata, so only a running broker
// knows them.
func (s *Server) withZeroMQDoors(listeners api.Check) api.Check {
	n := s.node.Load()
	if n == nil {
		return listeners
	}
	doors := zeromq.Doors(n.Image(), n.Config())
	if len(doors) == 0 {
		return listeners
	}

	var problems []string
	for _, d := range doors {
		problems = append(problems, d.Says)
	}
	says := humanize.List(problems, maxDoorsNamed)
	if listeners.Result == api.CheckFailed {
		return api.Failed(listeners.Says+"; "+says, listeners.Remedy)
	}
	return api.Failed(says, doors[0].Remedy)
}
