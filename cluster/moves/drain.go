package moves

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/work"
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
	Env
	wake chan struct{}

	mu        sync.Mutex          // guards the fields below
	undrained map[int32]time.Time // recently undrained brokers, and when their giveBackPeriod ends
}

const (
	// giveBackPeriod is how long other brokers try to return leadership to a broker after it is undrained. The broker
	// may need to catch up first.
	giveBackPeriod = time.Minute
	// drainRetry is the pause between two transfer attempts for a partition. Appends are blocked during an attempt.
	drainRetry = 2 * time.Second
	// handOverTimeout limits one pass over all partitions.
	handOverTimeout = 30 * time.Second
)

// NewBalancer returns a Balancer. Call DrainLoop and RebalanceLoop to start it.
func NewBalancer(env Env) *Balancer {
	return &Balancer{Env: env, wake: make(chan struct{}, 1), undrained: map[int32]time.Time{}}
}

// WakeDrain wakes DrainLoop if this broker is drained. It does not block.
func (b *Balancer) WakeDrain(img *meta.Image) {
	if !img.Draining(b.Self) {
		return
	}
	work.Signal(b.wake)
}

// NoteUndrained records the brokers that were undrained between the two images.
func (b *Balancer) NoteUndrained(old, next *meta.Image) {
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

// DrainLoop moves leadership away while this broker is drained or full, and back to undrained brokers.
func (b *Balancer) DrainLoop(ctx context.Context) {
	tick := time.NewTicker(b.Timing.Members)
	defer tick.Stop()
	retryAt := make(map[meta.PartitionKey]time.Time)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-b.wake:
		}
		if b.mustLeadNothing() || b.Peers.DiskFull(b.Self) {
			b.DrainOnce(ctx, retryAt)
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
			b.Rebalance(ctx, rebalanceStep, b.isUndrained)
		}
	}
}

// mustLeadNothing reports whether this broker is drained, or cannot apply metadata. A broker whose disk hangs cannot
// transfer anything, so the others depose it instead.
func (b *Balancer) mustLeadNothing() bool {
	return b.Metadata.Image().Draining(b.Self) || b.Peers.Broker(b.Self).State == health.Lagging
}

// DrainOnce transfers the leadership of each partition that has a suitable new leader. It skips a partition until the
// partition's time in retryAt.
func (b *Balancer) DrainOnce(ctx context.Context, retryAt map[meta.PartitionKey]time.Time) {
	onlyFull, now := !b.mustLeadNothing(), time.Now()
	b.handOver(ctx, func(r *replica.Local, p *partition.Partition) (target partition.Replica, ok bool) {
		if now.Before(retryAt[r.Key]) {
			return target, false
		}
		among := b.leaderTiers(p.Followers().InSync())[:2]
		if onlyFull {
			if _, enough := b.Peers.MajorityHasSpace(r); !enough {
				return target, false // no leader could accept produce requests
			}
			among = among[:1]
		}
		if target, ok = b.transferTarget(r, among...); ok {
			retryAt[r.Key] = now.Add(drainRetry)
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
	ctx context.Context, target func(*replica.Local, *partition.Partition) (partition.Replica, bool),
) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	var transfers errgroup.Group
	transfers.SetLimit(replica.ParallelOpens)
	for _, r := range b.Replicas.Open() {
		p, leads := r.Led()
		if !leads {
			continue
		}
		to, ok := target(r, p)
		if !ok {
			continue
		}
		transfers.Go(func() error {
			if err := p.TransferLeadership(ctx, to); err != nil {
				b.Log.Debug("Transferring leadership", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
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
func (e *Env) leaderTiers(list []partition.Replica) [][]partition.Replica {
	free := undrained(e.Metadata.Image(), list)
	fit := slices.DeleteFunc(slices.Clone(free), func(x partition.Replica) bool { return e.Peers.DiskFull(x.Node) })
	return [][]partition.Replica{fit, free, list}
}

// HandOverAll transfers the leadership of all partitions before this broker shuts down. It prefers in-sync replicas.
func (b *Balancer) HandOverAll(ctx context.Context) {
	b.handOver(ctx, func(r *replica.Local, p *partition.Partition) (partition.Replica, bool) {
		return b.transferTarget(r, append(b.leaderTiers(p.Followers().InSync()), r.Voters())...)
	})
}

// transferTarget chooses the next leader from the first list that has a suitable replica.
func (e *Env) transferTarget(r *replica.Local, lists ...[]partition.Replica) (partition.Replica, bool) {
	for _, among := range lists {
		if target, ok := e.mostCaughtUp(r, among); ok {
			return target, true
		}
	}
	return partition.Replica{}, false
}

// mostCaughtUp returns the live voter with the highest match index among the given replicas. ok is false if there is no
// such voter, or if too few voters are alive to elect a leader.
func (e *Env) mostCaughtUp(r *replica.Local, among []partition.Replica) (target partition.Replica, ok bool) {
	voters := r.Voters()
	living := 0
	var most uint64
	for _, v := range voters {
		if v != r.Self && !e.Peers.Broker(v.Node).Works() {
			continue
		}
		living++
		if v == r.Self || !slices.Contains(among, v) {
			continue
		}
		if match, _, _ := r.Progress(v.ID); !ok || match > most {
			target, most, ok = v, match, true
		}
	}
	return target, ok && living > len(voters)/2
}
