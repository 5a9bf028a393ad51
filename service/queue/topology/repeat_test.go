package topology_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// leaseTime is how long a broker that falls silent may continue to serve its clients.
const leaseTime = 3 * time.Second

// request is a change of the topology that a client can repeat.
type request func(context.Context, *Service) error

func declareQueue(name string, passive bool) request {
	return func(ctx context.Context, s *Service) error {
		_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: name, Durable: true, Passive: passive})
		return err
	}
}

func deleteQueue(name string) request {
	return func(ctx context.Context, s *Service) error {
		_, err := s.DeleteQueue(ctx, "/", name, "", false, false)
		return err
	}
}

func declareExchange(name string) request {
	return func(ctx context.Context, s *Service) error {
		return s.DeclareExchange(ctx, Exchange{VHost: "/", Name: name, Type: "direct"})
	}
}

func deleteExchange(name string) request {
	return func(ctx context.Context, s *Service) error { return s.DeleteExchange(ctx, "/", name, false) }
}

func bind(key string) request {
	return func(ctx context.Context, s *Service) error {
		return s.Bind(ctx, Binding{VHost: "/", Source: "x", Target: "q", Key: key}, "")
	}
}

func unbind(key string) request {
	return func(ctx context.Context, s *Service) error {
		return s.Unbind(ctx, Binding{VHost: "/", Source: "x", Target: "q", Key: key}, "")
	}
}

func setPolicy(length int) request {
	return func(ctx context.Context, s *Service) error {
		definition := map[string]any{"max-length": length}
		return s.SetPolicy(ctx, Policy{VHost: "/", Name: "p", Pattern: "^p", Definition: definition})
	}
}

func createVHost(name string) request {
	return func(ctx context.Context, s *Service) error { return s.CreateVHost(ctx, name) }
}

// silentCluster has one object of each kind, and a broker that has just fallen silent.
type silentCluster struct {
	*testing.T
	first, second *Service // the other brokers
	since         time.Time
	pending       sync.WaitGroup
}

func newSilentCluster(t *testing.T) *silentCluster {
	brokers := Cluster(t, 3)
	objects := []request{declareQueue("q", false), declareExchange("x"), bind("k"), setPolicy(1), createVHost("v")}
	for _, r := range objects {
		testkit.Must(t, r(t.Context(), brokers[0].Service))
	}
	time.Sleep(time.Second)

	// An election would delay requests for another reason, so the silent broker leads nothing.
	leader, _ := brokers[0].Node.Leader(KeyOf(brokers[0].Service, "q").Topic, 0)
	silent := 0
	for id := brokers[silent].ID; id == leader.Node || id == brokers[0].Node.Controller(); id = brokers[silent].ID {
		silent++
	}
	ip := func(i int) string {
		host, _, _ := net.SplitHostPort(brokers[0].Node.Image().Brokers[brokers[i%3].ID].ClusterAddr)
		return host
	}
	for _, other := range []int{silent + 1, silent + 2} {
		testbed.Network(t).Cut(ip(silent), ip(other))
		testbed.Network(t).Cut(ip(other), ip(silent))
	}

	c := &silentCluster{
		T: t, first: brokers[(silent+1)%3].Service, second: brokers[(silent+2)%3].Service, since: time.Now(),
	}
	t.Cleanup(c.pending.Wait)
	return c
}

// begin sends a request to the first broker, and returns when it is committed but not complete.
func (c *silentCluster) begin(r request) {
	before := c.second.Node.Image().Version
	c.pending.Go(func() { _ = r(c.Context(), c.first) })
	testkit.Until(c, "the change is committed", func() bool { return c.second.Node.Image().Version > before })
	time.Sleep(100 * time.Millisecond)
}

func TestRepeatedRequestDoesNotWaitForASilentBroker(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSilentCluster(t)
		c.begin(bind("another client's key"))

		for name, r := range map[string]request{
			"declaring a queue": declareQueue("q", false), "a passive declaration": declareQueue("q", true),
			"declaring an exchange": declareExchange("x"), "binding": bind("k"),
			"setting a policy": setPolicy(1), "creating a virtual host": createVHost("v"),
			"deleting a missing queue": deleteQueue("none"), "deleting a missing exchange": deleteExchange("none"),
			"removing a missing binding": unbind("none"),
		} {
			began := time.Now()
			testkit.Must(t, r(t.Context(), c.second))
			if took := time.Since(began); took > leaseTime/10 {
				t.Errorf("%s changed nothing but took %v, want no wait for a lease", name, took)
			}
		}
	})
}

func TestRuleQ9RepeatWaitsForTheChangeOfItsObject(t *testing.T) {
	// The last request of each list repeats the effect of the others.
	for name, requests := range map[string][]request{
		"new queue":           {declareQueue("new", false), declareQueue("new", true)},
		"new exchange":        {declareExchange("new"), declareExchange("new")},
		"new binding":         {bind("new"), bind("new")},
		"changed policy":      {setPolicy(2), setPolicy(2)},
		"new virtual host":    {createVHost("new"), createVHost("new")},
		"deleted queue":       {deleteQueue("q"), deleteQueue("q")},
		"deleted target":      {deleteQueue("q"), unbind("k")},
		"deleted exchange":    {deleteExchange("x"), deleteExchange("x")},
		"removed binding":     {unbind("k"), unbind("k")},
		"recreated exchange":  {deleteExchange("x"), declareExchange("x"), declareExchange("x")},
		"recreated binding":   {unbind("k"), bind("k"), bind("k")},
		"short-lived binding": {bind("new"), unbind("new"), unbind("new")},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			c := newSilentCluster(t)
			last := len(requests) - 1
			for _, r := range requests[:last] {
				c.begin(r)
			}

			testkit.Must(t, requests[last](t.Context(), c.second))
			if took := time.Since(c.since); took < leaseTime {
				t.Errorf("the repeat returned %v after a broker fell silent, want a wait for its lease of %v",
					took, leaseTime)
			}
		})
	}
}
