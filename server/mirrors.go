package server

import (
	"context"
	"net"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/service/mirror"
)

func (s *Server) startMirrors(node *cluster.Node) {
	o := mirror.Options{Node: node, Groups: s.groups, Logger: loglevel.For(s.o.Logger, loglevel.Cluster)}
	if dial := s.env.Dial; dial != nil {
		o.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }
	}
	s.mirrors.Store(mirror.New(o))
	s.registry.MustRegister(mirrorMetrics(s.mirrors.Load())...)
}

// mirrorService provides /v1/mirrors. It returns nil while the broker is starting.
func (s *Server) mirrorService() admin.Mirrors {
	if m := s.mirrors.Load(); m != nil {
		return m
	}
	return nil
}
