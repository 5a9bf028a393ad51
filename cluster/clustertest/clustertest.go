// Package clustertest starts cluster nodes for tests, in real time or within testbed.Simulate.
package clustertest

import (
	"cmp"
	"fmt"
	"net"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// Start starts a node on new addresses, and kills it when the test ends. It does not wait until the node is ready.
//
// The zero options start broker 1 as a cluster of its own, in a temporary directory, with the configuration and the
// logger of package testbed.
func Start(t testing.TB, o cluster.Options) *cluster.Node {
	t.Helper()
	return StartOn(t, testbed.NewHost(t), o)
}

// StartOn is Start on a given host, whose functions the test may have wrapped.
func StartOn(t testing.TB, host testbed.Host, o cluster.Options) *cluster.Node {
	t.Helper()
	if o.NodeID == 0 {
		o.NodeID, o.BootstrapExpect = 1, 1
	}
	if o.DataDir == "" {
		o.DataDir = t.TempDir()
	}
	if o.Config == nil {
		o.Config = testbed.Config(t, nil)
	}
	if o.Logger == nil {
		o.Logger = testbed.Logger(t, o.NodeID)
	}
	o.Version = cmp.Or(o.Version, "test")
	o.ReserveBytes = cmp.Or(o.ReserveBytes, testbed.ReserveBytes)
	o.ClusterListen, o.GossipListen = host.ClusterListen, host.GossipListen
	o.Listen, o.Dial, o.GossipTransport = host.Listen, host.Dial, host.GossipTransport
	n, err := cluster.Start(t.Context(), o)
	testkit.Must(t, err)
	t.Cleanup(n.Kill)
	return n
}

// Join returns the gossip addresses of nodes, for cluster.Options.Join.
func Join(nodes ...*cluster.Node) (addresses []string) {
	for _, n := range nodes {
		_, gossip := n.Addresses()
		addresses = append(addresses, gossip)
	}
	return addresses
}

// WaitReady waits until each node is ready, knows the cluster's features, and can place replicas on all the others.
func WaitReady(t testing.TB, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		testkit.UntilOK(t, fmt.Sprintf("broker %d is ready", n.Self()), n.Ready)
		testkit.Until(t, "the features are finalized", func() bool { return n.Image().Features.Epoch > 0 })
		for _, other := range nodes {
			testkit.Until(t, fmt.Sprintf("broker %d knows broker %d", n.Self(), other.Self()), func() bool {
				return n.Image().Unfenced(other.Self()) && n.Broker(other.Self()).Works()
			})
		}
	}
}

// Listen opens a real socket for clients on the test's own address. It also returns the value of
// cluster.Options.Listeners that advertises the socket under a name. The caller closes the socket.
func Listen(t testing.TB, name string) (net.Listener, []meta.Listener) {
	t.Helper()
	l, err := net.Listen("tcp", loopback.Any(t))
	testkit.Must(t, err)
	at := l.Addr().(*net.TCPAddr)
	return l, []meta.Listener{{Name: name, Host: at.IP.String(), Port: int32(at.Port)}}
}
