package moves

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/capacity"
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
// example after a broker has joined, it moves a few partitions at a time until the counts match the sizes of the disks.
// Each step is planned afresh from the metadata (package plan), and does not balance bytes. A new controller continues
// only while the imbalance exceeds imbalanceRatio.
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
		next, left := pl.RebalanceMoves(ctx, img)
		if begun && left == 0 {
			pl.Log.Info("The replicas are balanced as far as the disks allow")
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

// Uneven reports whether the replica counts of the available brokers, less their shares, differ by more than
// imbalanceRatio.
func (pl *Planner) Uneven(img *meta.Image) bool {
	var available []int32
	var sum int64
	for id := range img.Brokers {
		if pl.Peers.Placeable(img)(id) && !img.Draining(id) {
			available = append(available, id)
			sum += int64(img.ReplicaCounts(id).Replicas)
		}
	}
	if len(available) == 0 {
		return false
	}

	shares := capacity.NewShares(pl.Peers.Disks(), available)
	surplus := make([]int64, len(available))
	for i, id := range available {
		surplus[i] = int64(img.ReplicaCounts(id).Replicas) - shares.Of(id).Part(sum)
	}
	gap := slices.Max(surplus) - slices.Min(surplus)
	return float64(gap) > max(1, imbalanceRatio*float64(sum)/float64(len(img.Brokers)))
}

// RebalanceMoves returns the moves to start now, and the number of moves that remain. A partition that is already
// moving is treated as if it had arrived. While it copies its log, it counts against maxRebalanceMoves.
func (pl *Planner) RebalanceMoves(ctx context.Context, img *meta.Image) (next []meta.SetReplicas, left int) {
	var parts []plan.Partition
	slots := maxRebalanceMoves
	for t := range img.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			_, led := pl.Leader(t.ID, p.ID)
			if pl.copying(t, p) {
				slots--
			}
			fixed := !led || t.Temporary() || p.Reassign != nil || p.Recovery != nil
			parts = append(parts, plan.Partition{Topic: t.Name, ID: p.ID, Replicas: p.Nodes(), Fixed: fixed})
		}
	}

	// Measuring every partition would load all that sleep, so only the next moves are measured. If one does not fit,
	// its target counts as full in another plan. Skipping only that move could leave half of an exchange to be undone.
	disks := pl.Peers.Disks()
	for {
		moves := pl.planBalance(img, disks, parts)
		first := moves[:min(len(moves), max(slots, 0))]
		next = nil
		for _, m := range first {
			t := img.Topic(m.Topic)
			epoch := t.Partitions[m.Partition].Epoch
			next = append(next, meta.SetReplicas{Topic: t.ID, Partition: m.Partition, Epoch: epoch, Nodes: m.To})
		}
		id, overfilled := pl.firstOverfilled(ctx, first, keysOf(next))
		if !overfilled {
			return next, len(moves)
		}
		disks[id] = capacity.Disk{SizeBytes: disks[id].SizeBytes, Full: true}
	}
}

// planBalance returns the moves that balance the counts. It gives no replica to a full disk.
func (pl *Planner) planBalance(img *meta.Image, disks capacity.Disks, parts []plan.Partition) []plan.Move {
	var brokers []plan.Broker
	for id, b := range img.Brokers {
		alive := pl.Peers.Placeable(img)(id) && !img.Draining(id)
		brokers = append(brokers, plan.Broker{ID: id, Rack: b.Rack, Alive: alive, Disk: disks[id]})
	}
	return plan.Make(brokers, parts, plan.Options{SlackBytes: math.MaxInt64 / 4}).Moves
}

// firstOverfilled returns a broker that has no room for its part of the moves. The keys name their partitions.
func (pl *Planner) firstOverfilled(ctx context.Context, moves []plan.Move, keys []meta.PartitionKey) (int32, bool) {
	if len(moves) == 0 {
		return 0, false
	}
	s := pl.measure(ctx, keys)
	for i, m := range moves {
		for _, id := range m.Added {
			if !s.Disks[id].Fits(s.Sizes[keys[i]]) {
				return id, true
			}
			s.Disks[id] = s.Disks[id].After(s.Sizes[keys[i]])
		}
	}
	return 0, false
}
