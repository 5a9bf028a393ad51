// Package servertest starts whole brokers in the process of a test. Each broker listens only on its test's own
// loopback address, so any number of tests can run at once, also beside a broker with the default ports.
package servertest

import (
	"context"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/logtail"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server"
)

// Broker is a running broker. It stops when its test ends.
type Broker struct {
	*server.Server
	Config *config.Broker
	Log    *logtail.Tail
	// Address is the address of the first Kafka listener, which serves AMQP too.
	Address string

	t    testing.TB
	stop sync.Once
}

// Start starts a broker and waits until it is ready. The settings override those of loopback.Broker and
// testbed.Config. A failed test prints the broker's log.
func Start(t testing.TB, settings map[string]string) *Broker {
	t.Helper()
	b := Launch(t, settings)
	b.awaitReady()
	return b
}

// StartCluster is like Start for n brokers, whose IDs begin at 1. They bootstrap a cluster unless their data directories
// already belong to one. Brokers that require a login talk in plaintext, unless their settings give them credentials.
func StartCluster(t testing.TB, n int, settings func(id int) map[string]string) []*Broker {
	t.Helper()
	return StartClusterIn(t, server.Environment{}, n, settings)
}

// StartClusterIn is like StartCluster, and runs the brokers in an environment.
func StartClusterIn(t testing.TB, env server.Environment, n int, settings func(id int) map[string]string) []*Broker {
	t.Helper()
	var brokers []*Broker
	for id := 1; id <= n; id++ {
		static := map[string]string{"node.id": strconv.Itoa(id), "balsa.bootstrap.expect": strconv.Itoa(n)}
		if id > 1 {
			static["balsa.join"] = brokers[0].GossipAddress()
		}
		maps.Copy(static, settings(id))
		if c, err := config.NewBroker(static); err == nil && c.RequiresLogin() && c.ClusterSecret() == "" {
			static[config.ClusterSecuritySetting] = c.ClusterSecurity()
		}
		brokers = append(brokers, launchIn(t, env, static))
	}
	// Brokers that stop one by one would each try to hand their partitions over.
	t.Cleanup(func() {
		var stopping sync.WaitGroup
		for _, b := range brokers {
			stopping.Go(b.Stop)
		}
		stopping.Wait()
	})
	for _, b := range brokers {
		b.awaitReady()
	}
	return brokers
}

// Launch is like Start, but does not wait until the broker is ready.
func Launch(t testing.TB, settings map[string]string) *Broker {
	t.Helper()
	return launchIn(t, server.Environment{}, settings)
}

func launchIn(t testing.TB, env server.Environment, settings map[string]string) *Broker {
	t.Helper()
	static := loopback.Broker(t)
	static["log.dirs"] = filepath.Join(t.TempDir(), "data")
	maps.Copy(static, settings)
	c := testbed.Config(t, static)
	o := server.Options{Config: c, Version: "test"}
	o.Logger, o.Tail = server.NewLogger(c, testbed.Log(t))
	s, err := server.StartIn(t.Context(), o, env)
	testkit.Must(t, err)
	_, address, _ := strings.Cut(c.Listeners()[0], "://")
	b := &Broker{Server: s, Config: c, Log: o.Tail, Address: address, t: t}
	t.Cleanup(b.Stop)
	return b
}

func (b *Broker) awaitReady() {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), testkit.Timeout)
	defer cancel()
	if err := b.WaitReady(ctx); err != nil {
		b.t.Fatalf("broker %d is not ready (%v): %v\n%s", b.Config.NodeID(), b.Ready(), err, testkit.Goroutines())
	}
}

// Stop stops the broker, and fails the test if that fails. Further calls do nothing.
func (b *Broker) Stop() {
	b.stop.Do(func() {
		if err := b.Server.Stop(); err != nil {
			b.t.Errorf("stop broker %d: %v", b.Config.NodeID(), err)
		}
	})
}
