package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// startWithClients starts four brokers. The fourth has as many clients as the counter says.
func startWithClients(t *testing.T, clients *atomic.Int32) []*Node {
	nodes := startAll(t, []string{t.TempDir(), t.TempDir(), t.TempDir()}, 3)
	_, join := nodes[0].Addresses()
	nodes = append(nodes, startNode(t, Options{
		NodeID: 4, DataDir: t.TempDir(), Join: []string{join},
		DismissClients: func() int { return int(clients.Load()) },
	}))
	waitReady(t, nodes...)
	return nodes
}

func TestRemovalWaitsForClientsForALimitedTime(t *testing.T) {
	for name, c := range map[string]struct {
		then  func(leaver *Node, clients *atomic.Int32)
		early bool
	}{
		"the clients leave": {func(_ *Node, clients *atomic.Int32) { clients.Store(0) }, true},
		"the broker dies":   {func(leaver *Node, _ *atomic.Int32) { leaver.Kill() }, true},
		"a client stays":    {func(*Node, *atomic.Int32) {}, false},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			var clients atomic.Int32
			clients.Store(1)
			nodes := startWithClients(t, &clients)
			removed := func() bool { return nodes[0].Image().Brokers[4] == nil }

			began := time.Now()
			testkit.Must(t, nodes[0].Admin.Decommission(ctxFor(t), 4, false))
			testkit.Until(t, "the broker departs", nodes[3].Departing)
			time.Sleep(3 * time.Second)
			if removed() {
				t.Fatal("the broker was removed while it had a client, want the removal to wait")
			}

			c.then(nodes[3], &clients)
			testkit.Until(t, "the broker is removed", removed)
			if took := time.Since(began); (took < moves.DepartureTime) != c.early {
				t.Errorf("the removal took %v, want less than %v: %v", took, moves.DepartureTime, c.early)
			}
		})
	}
}

func TestBrokerKeepsItsClientsWhileItHoldsAReplica(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		nodes := startWithClients(t, new(atomic.Int32))
		leaver := nodes[3]

		placed(t, nodes[0], "alone", 4)
		testkit.Must(t, nodes[0].Admin.Decommission(ctxFor(t), 4, false))
		testkit.Until(t, "the broker departs", leaver.Departing)
		if held := leaver.Image().ReplicaCounts(4); held.Replicas+held.Removing > 0 {
			t.Errorf("the broker departs while it holds %+v, want no replicas", held)
		}
	})
}
