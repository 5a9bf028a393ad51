package server

import (
	"net/http"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/schema"
)

func (s *Server) startSchemas(node *cluster.Node) {
	service := schema.New(s.ctx, schema.Options{
		Node: node, Guard: s.guard, FindCoordinator: s.groups.Find, Acquire: listener.Acquire,
		Version: s.o.Version, Commit: s.o.Commit, Logger: loglevel.For(s.o.Logger, loglevel.Cluster),
	})
	s.schemas.Store(service)
	s.registry.MustRegister(service.Collectors()...)
}

// schemaRoutes provides /registry. It returns nil until the broker serves clients, because the users and ACLs in its
// metadata may be outdated until then.
func (s *Server) schemaRoutes() http.Handler {
	select {
	case <-s.kafkaStarted:
		return s.schemas.Load()
	default:
		return nil
	}
}
