package server

import (
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/service/gateway"
)

// openGateway creates the gateway, through which all front ends reach messages. The services must have started.
func (s *Server) openGateway(node *cluster.Node) (err error) {
	s.gateway, err = gateway.New(gateway.Options{
		Guard: s.guard, Quotas: s.listener.Quotas(), Memory: s.memory, Schemas: s.queues.Schemas,
		Image: node.Image, Config: node.Config, Lease: s.queues.AwaitLease,
		Queues: s.queues,
	})
	return err
}
