package server

import (
	"context"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/server/console"
	"github.com/balsa-broker/balsa/service/mirror"
	"github.com/balsa-broker/balsa/service/mirror/verify"
)

func (s *Server) startMirrors(node *cluster.Node) {
	o := mirror.Options{
		Node: node, Groups: s.groups, Queues: s.queues, Logger: loglevel.For(s.o.Logger, loglevel.Cluster),
	}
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

// mirrorChecks implements admin.MirrorChecks. Its methods are called only after the mirror service has started.
type mirrorChecks struct {
	s       *Server
	console *console.Console // provides the clients of this cluster
	verify.Jobs
}

// Check implements admin.MirrorChecks.
func (m *mirrorChecks) Check(r *http.Request, req api.MirrorCheckRequest) (*api.MirrorCheck, error) {
	local, err := m.console.Client(r.Context(), r)
	if err != nil {
		return nil, err
	}
	defer local.Close()
	return m.s.mirrors.Load().Check(r.Context(), req, local)
}

// StartVerification implements admin.MirrorChecks.
func (m *mirrorChecks) StartVerification(r *http.Request, name, topics string) (*api.Verification, error) {
	local, err := m.console.Client(m.s.ctx, r)
	if err != nil {
		return nil, err
	}
	v, err := m.s.mirrors.Load().Verification(r.Context(), name, topics, local)
	if err != nil {
		local.Close()
		return nil, err
	}
	id, err := m.Start(m.s.ctx, v)
	if err != nil {
		return nil, err
	}
	return m.PollVerification(r.Context(), id)
}

func mirrorMetrics(service *mirror.Service) []prometheus.Collector {
	return []prometheus.Collector{
		admin.MirrorCollector(service.Local),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "balsa_mirror_copied_bytes_total",
			Help: "Bytes that this broker has copied from the sources of mirrors.",
		}, func() float64 { return float64(service.Fetcher().CopiedBytes()) }),
	}
}
