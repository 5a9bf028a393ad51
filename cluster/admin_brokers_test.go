package cluster

import (
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Before a command times out, the operator learns that the controller has no majority and which voters are down.
func TestOperatorHearsOfLostMajority(t *testing.T) {
	testbed.Simulate(t, testOperatorHearsOfLostMajority)
}

func testOperatorHearsOfLostMajority(t *testing.T) {
	nodes, _ := testCluster(t)
	for _, n := range nodes[1:] {
		if err := n.Close(ctxFor(t)); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Until(t, "the others are down", func() bool { return !nodes[0].Alive(2) && !nodes[0].Alive(3) })
	ctx := ctxFor(t)
	if err := nodes[0].Admin.Drain(ctx, 2, true); !errors.Is(err, peers.ErrNoMajority) || ctx.Err() != nil {
		t.Errorf("%v, with the command's time over: %v", err, ctx.Err() != nil)
	}
}
