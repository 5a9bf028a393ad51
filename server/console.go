package server

import (
	"net/http"

	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/server/console"
	"github.com/balsa-broker/balsa/service/gateway"
)

// newConsole creates the web console, which is available before the node has started.
func (s *Server) newConsole(security admin.Security) *console.Console {
	return console.New(console.Options{
		Security: security, Config: s.config, Node: s.node.Load, Kafka: s.kafkaServer, Stopping: s.ctx,
		Space:   func(vhost string) gateway.Space { return s.gateway.SpaceOf(vhost) },
		API:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.http.Handler().ServeHTTP(w, r) }),
		Version: s.o.Version, Logger: loglevel.For(s.o.Logger, loglevel.HTTP),
	})
}

// HTTPPatterns lists the paths of the HTTP API, without those of the console.
func (s *Server) HTTPPatterns() []string { return s.http.Patterns() }
