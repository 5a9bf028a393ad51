package cluster

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// More brokers start than are expected. One of them has written its list when another one comes, with a lower id: those that it needs
// follow it.
func TestMoreFoundersThanExpected(t *testing.T) {
	testbed.Simulate(t, testMoreFoundersThanExpected)
}

func testMoreFoundersThanExpected(t *testing.T) {
	dir := t.TempDir()
	fourth, err := datadir.Load(vfs.OS(), dir, 4)
	if err != nil {
		t.Fatal(err)
	}
	two := testNode(t, 2, t.TempDir(), 3)
	_, g := two.Addresses()
	three := testNode(t, 3, t.TempDir(), 3, g)
	list := []controller.Member{two.identity.Member(), three.identity.Member(), fourth.Member()}
	if err := two.ctl.Bootstrap(t.Context(), list, "", nil); err != nil {
		t.Fatal(err)
	}
	one := testNode(t, 1, t.TempDir(), 3, g)
	testkit.Until(t, "the first one is known", func() bool { return three.peers.Gossip().Known()[1].Alive })
	waitReady(t, one, two, three, testNode(t, 4, dir, 3, g))
}
