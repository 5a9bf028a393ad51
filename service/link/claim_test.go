package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func serviceOf(node *cluster.Node) *Service {
	return New(Options{Node: node, Logger: slog.New(slog.DiscardHandler)})
}

// threeNodes starts a cluster, and returns a link that belongs to its first broker.
func threeNodes(t *testing.T) (nodes []*cluster.Node, id api.LinkID) {
	for broker := range int32(3) {
		o := cluster.Options{NodeID: broker + 1, BootstrapExpect: 3, Join: clustertest.Join(nodes...)}
		nodes = append(nodes, clustertest.Start(t, o))
	}
	clustertest.WaitReady(t, nodes...)

	for n := 0; brokerOf(id, []int32{1, 2, 3}) != 1; n++ {
		id.Name = fmt.Sprint(n)
	}
	return nodes, id
}

func awaitClaim(t *testing.T, s *Service, id api.LinkID, refusal string) {
	t.Helper()
	testkit.UntilOK(t, "the claim gets "+refusal, func() error {
		_, err := s.claim(t.Context(), id)
		if !strings.Contains(fmt.Sprint(err), refusal) {
			return fmt.Errorf("it gets %w", err)
		}
		return nil
	})
}

func TestLinkIsClaimedByOneBroker(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, id := threeNodes(t)
		first, second := serviceOf(nodes[0]), serviceOf(nodes[1])

		// A half-working broker may still publish. A fenced one may not.
		nodes[2].OnCall(wire.KindLink, func(context.Context, int32, []byte) ([]byte, error) {
			return nil, errors.New("broken")
		})
		awaitClaim(t, first, id, "may still run on broker 3")
		nodes[2].Kill()
		awaitClaim(t, first, id, "<nil>")

		// The link is not that of broker 2, which still holds it.
		awaitClaim(t, second, id, "current metadata")
		awaitClaim(t, first, id, "still stopping on broker 2")
	})
}

func TestLinkPublishesNothingWithoutTheLease(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes, id := threeNodes(t)
		serviceOf(nodes[1])
		serviceOf(nodes[2])
		r := newRun(serviceOf(nodes[0]), &spec{id: id})
		testkit.Must(t, r.claim(t.Context()))
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		testkit.Must(t, r.ensureClaim(ended))

		// Only the wait for a new claim notices the context.
		nodes[0].Kill()
		testkit.Until(t, "the lease has expired", func() bool { return !nodes[0].Lease.Leased() })
		if r.ensureClaim(ended) == nil {
			t.Error("a broker without its lease may publish")
		}
	})
}
