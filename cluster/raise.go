package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// maxRaises bounds the partitions whose replication factor is being raised at the same time: each copies its whole log.
const maxRaises = 4

// raiseFactors is the controller's duty towards topics whose number of replicas nobody chose: a cluster that has grown holds them
// as often as it would if they were made now (meta.Raise). It only decides; the partitions' leaders do it, as any reassignment.
// What is left to do follows from the metadata alone, so that the next controller goes on.
func (pl *planner) raiseFactors(ctx context.Context, img *meta.Image) {
	c := pl.node.Config()
	if !c.RaiseReplicationFactor() {
		return
	}
	factor := int(c.DefaultReplicationFactor())
	if factor <= 0 {
		factor = defaultFactor
	}
	led := func(t meta.TopicID, p int32) bool { _, ok := pl.node.Leader(t, p); return ok }
	for _, cmd := range meta.Raise(img, factor, maxRaises, pl.node.placeable(img), led) {
		t := img.TopicsByID[cmd.Topic]
		if err := pl.node.propose(ctx, 2*time.Second, cmd); err != nil {
			pl.log.Debug("Raising a replication factor", "topic", t.Name, "partition", cmd.Partition, "err", err)
			return
		}
		pl.log.Info("Raising the replication factor", "topic", t.Name, "partition", cmd.Partition,
			"from", len(t.Partitions[cmd.Partition].Replicas), "brokers", cmd.Nodes)
	}
}
