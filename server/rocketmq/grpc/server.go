// Package grpc serves the gRPC protocol of RocketMQ 5's clients. It only translates: each client is a rocketmq.Link,
// and shares all rules with the clients of remoting. docs/design/rocketmq-grpc.md explains the design.
//
// The transport is the HTTP/2 server of the standard library. Unlike a gRPC library, it leaves the reading of a request
// to the handler, which charges the bytes to the listener's budget.
package grpc

import (
	"context"
	"log/slog"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/server/rocketmq"
)

// Server serves the gRPC clients of one broker. All methods are safe for concurrent use.
type Server struct {
	core   *rocketmq.Server
	config func() *config.Broker
	log    *slog.Logger
	conns  listener.Conns[*conn]
}

// New returns a server. It gets its clients from the ports that use its Protocol.
func New(core *rocketmq.Server, config func() *config.Broker, log *slog.Logger) *Server {
	return &Server{core: core, config: config, log: log}
}

// Protocol returns the hook with which a port hands its clients to the server.
func (s *Server) Protocol() listener.Protocol {
	return listener.Protocol{Serve: s.serveConn, Refused: s.core.Protocol().Refused, GRPC: true}
}

// serveConn serves one connection, and closes it before it returns.
func (s *Server) serveConn(nc *listener.Conn) {
	c := newConn(s, nc)
	defer c.kill()

	// A client tries its next address only if the connection fails.
	if s.core.Isolated() || !s.conns.Add(c) {
		return
	}
	defer s.conns.Remove(c)
	c.serve()
}

// Close answers the calls in progress, and ends those that wait for messages. When ctx ends, it gives up on what
// remains. It must precede the Close of the core.
func (s *Server) Close(ctx context.Context) {
	_ = s.conns.Close(ctx, (*conn).stop, (*conn).kill) // clients repeat the calls that were cut off
}
