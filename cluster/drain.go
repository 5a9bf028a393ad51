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

// A drained broker (docs/design/operate.md) hands over every leadership that another in-sync replica can take, whenever it gets
// one. The others prefer it last (preference). When it is undrained, they give its leaderships back.
//
// A broker with a full disk takes no produce. It hands its leaderships over to brokers with room. Balancing brings them back
// later.

// Balancer moves partition leadership: away from a broker that is drained, full or stopping, and back to the preferred
// replicas.
type Balancer struct {
	local
	node clusterView
	wake chan struct{}

	mu        sync.Mutex
	undrained map[int32]time.Time // brokers whose mark was lifted, and until when what they prefer to lead is given back
}

const (
	// giveBackPeriod is how long leaderships are offered to a broker that is drained no more: it may have to catch up first.
	giveBackPeriod = time.Minute
	// drainRetry is how long a partition that could not be handed over is left alone: appends wait during the attempt.
	drainRetry = 2 * time.Second
)

// wakeDrain makes the drain look at once. It does not block.
func (b *Balancer) wakeDrain(img *meta.Image) {
	if !img.Draining(b.self) {
		return
	}
	signal(b.wake)
}

// noteUndrained remembers the brokers that are drained in the old image and not in the next.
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

// isUndrained says that a broker was undrained a moment ago, so that it gets back what it prefers to lead.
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
		if b.node.Image().Draining(b.self) || b.disk.isFull() {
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

// drainOnce hands over what it can. retryAt has the partitions that are left alone for a while.
func (b *Balancer) drainOnce(ctx context.Context, retryAt map[meta.PartitionKey]time.Time) {
	img, now := b.node.Image(), time.Now()
	b.handOver(ctx, func(r *replica, p *partition.Partition) (target partition.Replica, ok bool) {
		if now.Before(retryAt[r.key]) {
			return target, false
		}
		among := leaderTiers(b.node, p.InSync())[:2]
		if !img.Draining(b.self) {
			if _, enough := b.disk.majorityHasSpace(b.node, r); !enough {
				return target, false // nobody could take produce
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

// handOver hands over every leadership held here, many at a time. heir names the next leader. It is called from one goroutine.
func (b *Balancer) handOver(ctx context.Context, target func(*replica, *partition.Partition) (partition.Replica, bool)) {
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
				b.log.Debug("Handing leadership over", "topic", r.topic, "partition", r.key.Partition, "err", err)
			}
			return nil
		})
	}
	_ = transfers.Wait()
}

// undrained returns those replicas whose brokers are not drained.
func undrained(img *meta.Image, list []partition.Replica) []partition.Replica {
	return slices.DeleteFunc(slices.Clone(list), func(x partition.Replica) bool { return img.Draining(x.Node) })
}

// leaderTiers are those of some replicas that are to lead rather than others: on brokers that are not drained and have room, on brokers
// that are not drained, all.
func leaderTiers(node clusterView, list []partition.Replica) [][]partition.Replica {
	free := undrained(node.Image(), list)
	fit := slices.DeleteFunc(slices.Clone(free), func(x partition.Replica) bool { return node.DiskFull(x.Node) })
	return [][]partition.Replica{fit, free, list}
}

// shutdownTarget is who takes over from a replica that stops: best one that is in sync.
func (b *Balancer) shutdownTarget(r *replica, p *partition.Partition) (partition.Replica, bool) {
	return transferTarget(b.node, r, append(leaderTiers(b.node, p.InSync()), r.Voters())...)
}

// transferTarget is the heir among the first replicas that have one.
func transferTarget(node clusterView, r *replica, lists ...[]partition.Replica) (partition.Replica, bool) {
	for _, among := range lists {
		if target, ok := mostCaughtUp(node, r, among); ok {
			return target, true
		}
	}
	return partition.Replica{}, false
}

// mostCaughtUp is the voter among some, on a living broker, that has most of the log; none when the living voters are no
// majority, with whom nobody could be elected.
func mostCaughtUp(node clusterView, r *replica, among []partition.Replica) (target partition.Replica, ok bool) {
	voters := r.Voters()
	living := 0
	var most uint64
	for _, v := range voters {
		if !node.Alive(v.Node) {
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
