package moves

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// DefaultFactor is the replication factor if neither the request nor default.replication.factor sets one, provided that
// there are enough brokers.
const DefaultFactor = 3

// maxRaises limits how many partitions have their replication factor raised at the same time, because each new replica
// copies the whole log.
const maxRaises = 4

// RaiseFactors adds replicas to topics that were created with the default replication factor, until they have as many
// as a new topic would get (meta.Raise). It only proposes the reassignments; the partitions' leaders carry them out.
func (pl *Planner) RaiseFactors(ctx context.Context, img *meta.Image) {
	c := pl.Metadata.Config()
	if !c.RaiseReplicationFactor() {
		return
	}
	factor := int(c.DefaultReplicationFactor())
	if factor <= 0 {
		factor = DefaultFactor
	}
	led := func(t meta.TopicID, p int32) bool { _, ok := pl.Leader(t, p); return ok }
	for _, cmd := range meta.Raise(img, factor, maxRaises, pl.Peers.Placeable(img), led) {
		t := img.TopicByID(cmd.Topic)
		if err := pl.Metadata.Propose(ctx, 2*time.Second, cmd); err != nil {
			pl.Log.Debug("Raising a replication factor", "topic", t.Name, "partition", cmd.Partition, "err", err)
			return
		}
		pl.Log.Info("Raising the replication factor", "topic", t.Name, "partition", cmd.Partition,
			"from", len(t.Partitions[cmd.Partition].Replicas), "brokers", cmd.Nodes)
	}
}
