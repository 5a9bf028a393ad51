package server

import "github.com/balsa-broker/balsa/service/gateway"

// startedGateway returns the gateway, or nil while the broker is starting.
func (s *Server) startedGateway() *gateway.Gateway {
	if s.management.Load() == nil { // It is stored after the gateway.
		return nil
	}
	return s.gateway
}
