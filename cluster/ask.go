package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// askEach sends each broker its request concurrently, and returns when all have answered or failed. A broker that does
// not answer within the timeout is skipped. The callback heard receives each response as soon as it arrives, because
// measureClocks depends on the round-trip time.
func (n *Node) askEach(
	ctx context.Context, timeout time.Duration, k wire.Kind, questions map[int32][]byte,
	heard func(node int32, answer []byte),
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	arrivals := calls.StartAll(slices.Collect(maps.Keys(questions)), func(node int32) ([]byte, error) {
		return n.Call(ctx, node, k, questions[node])
	})
	for range len(questions) {
		if o := <-arrivals; o.Err != nil {
			n.log.Debug("Request to a broker failed", "peer", o.Node, "kind", k, "err", o.Err)
		} else {
			heard(o.Node, o.Result)
		}
	}
}
