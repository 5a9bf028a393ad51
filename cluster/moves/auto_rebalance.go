package moves

import (
	"context"
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// maxRebalanceMoves limits the partitions that are copied at the same time.
	maxRebalanceMoves = 4
	// imbalanceRatio is the threshold for automatic rebalancing. Rebalancing begins when the replica counts of two
	// brokers differ by more than this fraction of the mean count.
	imbalanceRatio = 0.2
)

// AutoRebalanceLoop runs on the controller if balsa.rebalance.enable is set. When replica counts are imbalanced, for
// example after a broker has joined, it moves a few partitions at a time until the counts are equal. Each step is
// planned afresh from the metadata (package plan), ignoring sizes. A new controller continues only while the imbalance
// exceeds imbalanceRatio.
func (pl *Planner) AutoRebalanceLoop(ctx context.Context) {
	begun := false
	for retry.Sleep(ctx, pl.Timing.Even) == nil {
		if !pl.Metadata.IsController() || !pl.Metadata.Config().AutoRebalance() {
			begun = false
			continue
		}
		img := pl.Metadata.Image()
		if !begun && !pl.Uneven(img) {
			continue // planning visits every partition
		}
		next, left := pl.RebalanceMoves(img)
		if begun && left == 0 {
			pl.Log.Info("The brokers hold the same number of replicas")
		}
		if begun = left > 0; !begun {
			continue
		}
		for _, c := range next {
			if err := pl.Metadata.Propose(ctx, 2*time.Second, c); err != nil {
				pl.Log.Debug("Rebalancing replicas", "err", err)
				break
			}
			pl.Log.Info("Moving a partition to rebalance replicas",
				"topic", img.TopicByID(c.Topic).Name, "partition", c.Partition, "brokers", c.Nodes)
		}
	}
}

// Uneven reports whether the replica counts of the available brokers differ by more than imbalanceRatio.
func (pl *Planner) Uneven(img *meta.Image) bool {
	least, most, sum := math.MaxInt, 0, 0
	for id := range img.Brokers {
		if pl.Peers.Placeable(img)(id) && !img.Draining(id) {
			replicas := img.ReplicaCounts(id).Replicas
			least, most, sum = min(least, replicas), max(most, replicas), sum+replicas
		}
	}
	return float64(most-least) > max(1, imbalanceRatio*float64(sum)/float64(len(img.Brokers)))
}

// RebalanceMoves returns the moves to start now, and the number of moves that remain. A partition that is already
// moving is treated as if it had arrived. While it copies its log, it counts against maxRebalanceMoves.
func (pl *Planner) RebalanceMoves(img *meta.Image) (next []meta.SetReplicas, left int) {
	var brokers []plan.Broker
	for id, b := range img.Brokers {
		brokers = append(brokers,
			plan.Broker{ID: id, Rack: b.Rack, Alive: pl.Peers.Placeable(img)(id) && !img.Draining(id)})
	}
	var parts []plan.Partition
	room := maxRebalanceMoves
	for t := range img.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			_, led := pl.Leader(t.ID, p.ID)
			if pl.copying(t, p) {
				room--
			}
			fixed := !led || t.Temporary() || p.Reassign != nil || p.Recovery != nil
			parts = append(parts, plan.Partition{Topic: t.Name, ID: p.ID, Replicas: p.Nodes(), Fixed: fixed})
		}
	}
	p := plan.Make(brokers, parts, plan.Options{SlackBytes: math.MaxInt64 / 4})
	for _, m := range p.Moves {
		if len(next) >= room {
			break
		}
		t := img.Topic(m.Topic)
		next = append(next, meta.SetReplicas{Topic: t.ID, Partition: m.Partition, Epoch: t.Partitions[m.Partition].Epoch, Nodes: m.To})
	}
	return next, len(p.Moves)
}
