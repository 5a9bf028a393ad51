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

// maxMeasuredRaises is how many partitions are considered at a time, so that a few that fit on no disk do not hold up
// the others.
const maxMeasuredRaises = 64

// raiseWarningInterval is the time between two warnings that replication factors wait for disk space.
const raiseWarningInterval = 10 * time.Minute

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
	for _, cmd := range pl.nextRaises(ctx, img, factor) {
		t := img.TopicByID(cmd.Topic)
		if err := pl.Metadata.Propose(ctx, 2*time.Second, cmd); err != nil {
			pl.Log.Debug("Raising a replication factor", "topic", t.Name, "partition", cmd.Partition, "err", err)
			return
		}
		pl.Log.Info("Raising the replication factor", "topic", t.Name, "partition", cmd.Partition,
			"from", len(t.Partitions[cmd.Partition].Replicas), "brokers", cmd.Nodes)
	}
}

// nextRaises returns the raises to start now.
func (pl *Planner) nextRaises(ctx context.Context, img *meta.Image, factor int) []meta.RaiseFactor {
	alive := pl.Peers.Placeable(img)
	led := func(t meta.TopicID, p int32) bool { _, ok := pl.Leader(t, p); return ok }
	if len(meta.Raise(img, factor, maxRaises, alive, led, meta.Space{})) == 0 {
		return nil
	}

	// Measure the partitions that are next if everything fits, and plan again with only these.
	var keys []meta.PartitionKey
	measured := map[meta.PartitionKey]bool{}
	for _, c := range meta.Raise(img, factor, maxMeasuredRaises, alive, led, meta.Space{}) {
		key := meta.PartitionKey{Topic: c.Topic, Partition: c.Partition}
		keys = append(keys, key)
		measured[key] = true
	}
	considered := func(id meta.TopicID, part int32) bool {
		_, p, _ := img.Lookup(id, part)
		return led(id, part) && (p.Reassign != nil || measured[meta.PartitionKey{Topic: id, Partition: part}])
	}
	raises := meta.Raise(img, factor, maxRaises, alive, considered, pl.measure(ctx, keys).Space)

	if len(raises) == 0 && len(keys) > 0 && time.Since(pl.raiseWarned) > raiseWarningInterval {
		pl.raiseWarned = time.Now()
		pl.Log.Warn("A replication factor is not raised: too few brokers have room above balsa.disk.min.free.bytes",
			"topic", img.TopicByID(keys[0].Topic).Name, "partition", keys[0].Partition)
	}
	return raises
}
