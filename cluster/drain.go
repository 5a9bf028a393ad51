package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// Whenever a drained broker (docs/design/operate.md) leads a partition, it transfers leadership to another in-sync
// replica. It also comes last in the order of preferred leaders. When the broker is undrained, the other brokers
// transfer leadership back to it.
//
// A broker with a full disk also transfers leadership, to brokers that have space. Preferred leader balancing transfers
// it back later.

// Balancer moves partition leadership: away from a broker that is drained, full or stopping, and back to the preferred
// replicas.
type Balancer struct {
	local
	node    clusterView
	lagging func() bool // whether this broker is sick because its metadata lags
	wake    chan struct{}

	mu        sync.Mutex          // guards the fields below
	undrained map[int32]time.Time // recently undrained brokers, and when their giveBackPeriod ends
}

const (
	// giveBackPeriod is how long other brokers try to return leadership to a broker after it is undrained. The broker
	// may need to catch up first.
	giveBackPeriod = time.Minute
	// drainRetry is the pause between two transfer attempts for a partition. Appends are blocked during an attempt.
	drainRetry = 2 * time.Second
)

// wakeDrain wakes drainLoop if this broker is drained. It does not block.
func (b *Balancer) wakeDrain(img *meta.Image) {
	if !img.Draining(b.self) {
		return
	}
	signal(b.wake)
}

// noteUndrained records the brokers that were undrained between the two images.
func (b *Balancer) noteUndrained(old, next *meta.Image) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range next.Brokers {
		if next.Draining(id) {
			delete(b.undrained, id)
		}
	}
	for id := range old.Brokers {
		if old.Draining(id) && !next.Draining(id) {
			b.undrained[id] = time.Now().Add(giveBackPeriod)
		}
	}
}

// isUndrained reports whether a broker was undrained within giveBackPeriod.
func (b *Balancer) isUndrained(id int32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.undrained[id]
	return ok
}

func (b *Balancer) drainLoop(ctx context.Context) {
	tick := time.NewTicker(b.timing.Members)
	defer tick.Stop()
	retryAt := make(map[meta.PartitionKey]time.Time)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-b.wake:
		}
		if b.mustLeadNothing() || b.disk.isFull() {
			b.drainOnce(ctx, retryAt)
		} else {
			clear(retryAt)
		}
		b.mu.Lock()
		now, some := time.Now(), false
		for id, until := range b.undrained {
			if now.After(until) {
				delete(b.undrained, id)
			}
			some = true
		}
		b.mu.Unlock()
		if some {
			b.rebalance(ctx, rebalanceStep, b.isUndrained)
		}
	}
}

// mustLeadNothing reports whether this broker is drained, or cannot apply metadata. A broker whose disk hangs cannot
// transfer anything, so the others depose it instead.
func (b *Balancer) mustLeadNothing() bool { return b.node.Image().Draining(b.self) || b.lagging() }

// drainOnce transfers the leadership of each partition that has a suitable new leader. It skips a partition until the
// partition's time in retryAt.
func (b *Balancer) drainOnce(ctx context.Context, retryAt map[meta.PartitionKey]time.Time) {
	onlyFull, now := !b.mustLeadNothing(), time.Now()
	b.handOver(ctx, func(r *replica, p *partition.Partition) (target partition.Replica, ok bool) {
		if now.Before(retryAt[r.key]) {
			return target, false
		}
		among := leaderTiers(b.node, p.Followers().InSync())[:2]
		if onlyFull {
			if _, enough := b.disk.majorityHasSpace(b.node, r); !enough {
				return target, false // no leader could accept produce requests
			}
			among = among[:1]
		}
		if target, ok = transferTarget(b.node, r, among...); ok {
			retryAt[r.key] = now.Add(drainRetry)
		}
		return target, ok
	})
	for k, at := range retryAt {
		if !now.Before(at) {
			delete(retryAt, k)
		}
	}
}

// handOver transfers the leadership of this broker's partitions concurrently. The function target chooses each new
// leader, and is called from one goroutine.
func (b *Balancer) handOver(
	ctx context.Context, target func(*replica, *partition.Partition) (partition.Replica, bool),
) {
	ctx, cancel := context.WithTimeout(ctx, closeAllTimeout)
	defer cancel()
	var transfers errgroup.Group
	transfers.SetLimit(parallelOpens)
	for _, r := range b.replicas.open() {
		p, leads := r.led()
		if !leads {
			continue
		}
		to, ok := target(r, p)
		if !ok {
			continue
		}
		transfers.Go(func() error {
			if err := p.TransferLeadership(ctx, to); err != nil {
				b.log.Debug("Transferring leadership", "topic", r.topic, "partition", r.key.Partition, "err", err)
			}
			return nil
		})
	}
	_ = transfers.Wait()
}

// undrained returns the replicas in list whose brokers are not drained.
func undrained(img *meta.Image, list []partition.Replica) []partition.Replica {
	return slices.DeleteFunc(slices.Clone(list), func(x partition.Replica) bool { return img.Draining(x.Node) })
}

// leaderTiers returns three sets of candidates for leadership, best first. The first has the replicas on brokers that
// are not drained and have disk space. The second adds the replicas on brokers that are not drained but full. The third
// is the whole list.
func leaderTiers(node clusterView, list []partition.Replica) [][]partition.Replica {
	free := undrained(node.Image(), list)
	fit := slices.DeleteFunc(slices.Clone(free), func(x partition.Replica) bool { return node.DiskFull(x.Node) })
	return [][]partition.Replica{fit, free, list}
}

// shutdownTarget chooses the next leader when this broker shuts down. It prefers in-sync replicas.
func (b *Balancer) shutdownTarget(r *replica, p *partition.Partition) (partition.Replica, bool) {
	return transferTarget(b.node, r, append(leaderTiers(b.node, p.Followers().InSync()), r.Voters())...)
}

// transferTarget chooses the next leader from the first list that has a suitable replica.
func transferTarget(node clusterView, r *replica, lists ...[]partition.Replica) (partition.Replica, bool) {
	for _, among := range lists {
		if target, ok := mostCaughtUp(node, r, among); ok {
			return target, true
		}
	}
	return partition.Replica{}, false
}

// mostCaughtUp returns the live voter with the highest match index among the given replicas. ok is false if there is no
// such voter, or if too few voters are alive to elect a leader.
func mostCaughtUp(node clusterView, r *replica, among []partition.Replica) (target partition.Replica, ok bool) {
	voters := r.Voters()
	living := 0
	var most uint64
	for _, v := range voters {
		if v != r.Self && !node.Works(v.Node) {
			continue
		}
		living++
		if v == r.Self || !slices.Contains(among, v) {
			continue
		}
		if match, _, _ := r.progress(v.ID); !ok || match > most {
			target, most, ok = v, match, true
		}
	}
	return target, ok && living > len(voters)/2
}
