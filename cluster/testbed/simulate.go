package testbed

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
)

// networks maps each running simulated test to its *network.
var networks sync.Map

type network struct {
	*simnet.Network
	hosts atomic.Int32
}

// Simulate runs a test in simulated time, in parallel with other tests. Its brokers use a simulated network and real
// files. Time advances only while every goroutine waits, so timeouts take no real time, and a starved process misses
// none of its deadlines. The test must not open sockets, start subtests, or poll without pausing.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	if raceDetector {
		// All timers of a bubble share one context of the race detector, which can abort if two processors use it at
		// once. The detector still finds races, because it follows the order of synchronization.
		runtime.GOMAXPROCS(1)
	}
	simnet.Test(t, func(t *testing.T) {
		networks.Store(t, &network{Network: simnet.New(time.Millisecond)})
		t.Cleanup(func() {
			networks.Delete(t)
			<-time.After(5 * time.Minute) // Some goroutines of stopped brokers end only at their own timeouts.
		})
		test(t)
	})
}

// SimulateCase is Simulate for a new subtest.
func SimulateCase(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { Simulate(t, test) })
}

// Host holds the fields of cluster.Options that connect a broker to its network.
type Host struct {
	ClusterListen, GossipListen string
	Listen                      func(addr string) (net.Listener, error)

	// These are nil on the real network.
	Dial            func(ctx context.Context, addr string) (net.Conn, error)
	GossipTransport memberlist.Transport
}

// NewHost returns new addresses for one start of a broker. They are on the simulated network within Simulate, and
// otherwise on the test's own loopback address. In both cases, a stopped broker's addresses refuse connections.
func NewHost(t testing.TB) Host {
	t.Helper()
	found, ok := networks.Load(t)
	if !ok {
		listen := func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
		return Host{ClusterListen: loopback.Any(t), GossipListen: loopback.Any(t), Listen: listen}
	}
	n := found.(*network)
	number := n.hosts.Add(1)
	ip := fmt.Sprintf("10.0.%d.%d", number/256, number%256)
	host := n.Host(ip)
	h := Host{ClusterListen: ip + ":9192", GossipListen: ip + ":7946", Listen: host.Listen, Dial: host.Dial}
	var err error
	h.GossipTransport, err = host.Gossip(h.GossipListen)
	testkit.Must(t, err)
	t.Cleanup(func() { host.Kill(false) })
	return h
}

// Network returns the network of a test within Simulate, so that the test can cut or delay its links.
func Network(t testing.TB) *simnet.Network {
	t.Helper()
	found, ok := networks.Load(t)
	if !ok {
		t.Fatal("the test has no simulated network, because it does not run within Simulate")
	}
	return found.(*network).Network
}
