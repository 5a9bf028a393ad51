package moves

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

const rebalanceStep = 1000

// RebalanceLoop periodically returns leadership to the preferred replicas (auto.leader.rebalance.enable). Without it, a
// restarted broker would lead no partitions.
func (b *Balancer) RebalanceLoop(ctx context.Context) {
	for retry.Sleep(ctx, b.Timing.Rebalance) == nil {
		if !b.Metadata.Config().AutoLeaderRebalance() {
			continue
		}
		b.Rebalance(ctx, rebalanceStep, b.Peers.Alive)
	}
}

// Rebalance transfers the leadership of up to limit partitions, one at a time, to their preferred replicas. It skips
// brokers for which the function wanted returns false. It returns the number of transfers.
func (b *Balancer) Rebalance(ctx context.Context, limit int, wanted func(node int32) bool) (moved int) {
	for _, r := range b.Replicas.Open() {
		if moved >= limit || ctx.Err() != nil {
			return moved
		}
		p, leads := r.Led()
		to, ok := r.PreferredLeader()
		if !leads || !ok {
			continue
		}
		if to == r.Self || !wanted(to.Node) || !b.Peers.Broker(to.Node).Works() || b.Peers.DiskFull(to.Node) {
			continue
		}
		if b.Peers.NameMayBeStale(to.Node) { // clients could not follow
			continue
		}
		if !canTakeLeadership(p.Status(), to, func() bool { return CaughtUp(r, p, to) }) {
			continue
		}
		tctx, cancel := context.WithTimeout(ctx, timing.ChangeTimeout)
		err := p.TransferLeadership(tctx, to)
		cancel()
		if err != nil {
			b.Log.Debug("Transferring leadership to the preferred replica",
				"topic", r.Topic, "partition", r.Key.Partition, "to", to.Node, "err", err)
			if retry.Sleep(ctx, 50*time.Millisecond) != nil {
				return moved
			}
			continue
		}
		moved++
	}
	return moved
}

// canTakeLeadership reports whether leadership may return to a replica. Being in sync is not enough, because a replica
// stays in sync for 30 seconds after its broker stops. A transfer to a lagging replica would block appends until the
// replica caught up.
func canTakeLeadership(s partition.Status, to partition.Replica, isCaughtUp func() bool) bool {
	return slices.Contains(s.InSync, to) && slices.Contains(s.Voters, to) && isCaughtUp()
}

// ElectPreferred transfers the leadership of a partition from this broker to the preferred replica, which is the first
// in the replica list. Errors are *meta.Error with Kafka's codes. ELECTION_NOT_NEEDED means that the preferred replica
// already leads. PREFERRED_LEADER_NOT_AVAILABLE means that it is not in sync, or that its broker is drained or has a
// full disk. NOT_LEADER_OR_FOLLOWER means that this broker does not lead the partition.
func (b *Balancer) ElectPreferred(ctx context.Context, t *meta.Topic, part int32) error {
	r, p, leads := b.Replicas.Led(meta.PartitionKey{Topic: t.ID, Partition: part})
	var to partition.Replica
	if leads {
		to, leads = r.PreferredLeader()
	}
	if !leads {
		return refused(kerr.NotLeaderForPartition, "broker %d does not lead %s-%d", b.Self, t.Name, part)
	}
	img := b.Metadata.Image()
	if _, mp, ok := img.Lookup(t.ID, part); ok && mp.Replicas[0].Node != b.Self && img.Draining(mp.Replicas[0].Node) {
		return refused(kerr.PreferredLeaderNotAvailable, "the preferred leader of %s-%d, broker %d, is drained", t.Name, part, mp.Replicas[0].Node)
	}
	if to == r.Self {
		return refused(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	}
	if b.Peers.DiskFull(to.Node) {
		return refused(kerr.PreferredLeaderNotAvailable, "the disk of the preferred leader of %s-%d, broker %d, is full", t.Name, part, to.Node)
	}
	s := p.Status()
	if !b.Peers.Broker(to.Node).Works() || !slices.Contains(s.InSync, to) || !slices.Contains(s.Voters, to) {
		return refused(kerr.PreferredLeaderNotAvailable, "the preferred leader of %s-%d, broker %d, is not in sync", t.Name, part, to.Node)
	}
	if err := p.TransferLeadership(ctx, to); err != nil {
		return refused(kerr.PreferredLeaderNotAvailable, "broker %d did not take the leadership of %s-%d over: %v", to.Node, t.Name, part, err)
	}
	return nil
}

func refused(code *kerr.Error, format string, args ...any) *meta.Error {
	return &meta.Error{Code: code.Code, Message: fmt.Sprintf(format, args...)}
}
