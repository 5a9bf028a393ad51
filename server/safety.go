package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

// safety provides /v1/safety.
func (s *Server) safety(ctx context.Context) *api.Safety {
	if n := s.node.Load(); n != nil {
		return n.Surveys.Safety(ctx)
	}
	return &api.Safety{Unknown: errStarting.Error()}
}

// redirectTime is how long a broker keeps serving after AwaitStop has transferred its leaderships. Its responses name
// the new leaders. A client that finds the port closed must fetch metadata instead, which some do only every 5 s.
const redirectTime = time.Second

// AwaitStop returns when the broker can stop without interrupting the cluster, when further waiting is useless, or when
// ctx ends. The broker serves its clients meanwhile. The caller must then call Stop.
func (s *Server) AwaitStop(ctx context.Context) {
	s.node.Load().AwaitStop(ctx)

	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if s.handOver(ctx) {
		_ = retry.Sleep(ctx, redirectTime) // Stop follows in any case.
	}
}

// inSync is the readiness check for orchestrators, which stop another broker when it succeeds.
func (s *Server) inSync(ctx context.Context) error {
	err := s.Ready()
	if errors.Is(err, cluster.ErrControllerElection) && s.wasInSync.Load() {
		err = nil // the failure of the controller must not take the other brokers out of service
	}
	if err == nil {
		err = s.node.Load().Surveys.CaughtUp(ctx)
	}
	s.wasInSync.Store(err == nil)
	if err != nil {
		return err
	}
	return s.notDrained() // last, so that this reason implies that the broker has caught up
}

func (s *Server) notDrained() error {
	if id := s.o.Config.NodeID(); s.node.Load().Image().Draining(id) {
		return fmt.Errorf("%w: balsa cluster undrain %d ends it", api.ErrDrained, id)
	}
	return nil
}

// canStopMetric returns the gauge that says whether this broker can stop.
func canStopMetric(n *cluster.Node) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "balsa_broker_can_stop",
		Help: "1 if enough other replicas have confirmed their positions that this broker can stop, and 0 if not " +
			"or if that is unknown. The value can be half a second old for every 1,000 partitions.",
	}, func() float64 {
		if n.Surveys.RecentSafety(context.Background()).Of(n.Self()).CanStop {
			return 1
		}
		return 0
	})
}
