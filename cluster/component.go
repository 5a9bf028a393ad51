package cluster

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
)

// local holds the resources of this broker that the components of a Node share. It is immutable.
type local struct {
	self     int32
	log      *slog.Logger
	timing   timing.Settings
	replicas *replicaTable
	disk     *diskGuard
	tasks    *sync.WaitGroup // goroutines that Node.Close waits for
}

// clusterView is what this broker knows about the cluster. Node implements it.
type clusterView interface {
	Memory() *memory.Budget
	Image() *meta.Image
	Config() *config.Broker
	Alive(id int32) bool
	Works(id int32) bool
	DiskFull(id int32) bool
	Leader(t meta.TopicID, p int32) (Leader, bool)
	currentImage() (*meta.Image, error)
}

// clusterClient extends clusterView with requests to other brokers and to the controller. Node implements it.
type clusterClient interface {
	clusterView
	Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error)
	propose(ctx context.Context, limit time.Duration, c meta.Command) error
	operate(ctx context.Context, c meta.Command) (any, error)
}

// newComponents creates the components. They run only after n.started is closed.
func (n *Node) newComponents() {
	l := local{self: n.self, log: n.log, timing: n.timing, replicas: n.replicas, disk: n.disk, tasks: &n.wg}
	probe := prober{node: n, replicas: n.replicas}
	n.Repair = &Repairer{
		local: l, node: n, probe: probe, mux: n.mux, peers: n.alive.Peers,
		inProgress: map[meta.PartitionKey]rebuilding{}, others: map[int32]failureList{},
	}
	n.Recovery = &Recoverer{
		local: l, node: n, probe: probe, ctl: n.ctl, leaders: n.leaders, failures: n.Repair.Damaged, now: n.opt.Now,
		finishing: make(chan struct{}, maxProposals),
	}
	n.Balancer = &Balancer{
		local: l, node: n, lagging: n.lagging, wake: make(chan struct{}, 1), undrained: map[int32]time.Time{},
	}
	n.reassigner = &reassigner{
		local: l, node: n, probe: probe, reports: &commandBatcher{ctx: n.ctx, change: n.Change},
		queue: n.replicas.moved, announce: n.announceChanges, idle: n.sleep.starts.review,
	}
	n.planner = &planner{local: l, node: n, isController: n.ctl.IsLeader}
	n.retention = &retention{local: l, settled: make(chan *replica, 64)}
	n.tierer = newTierer(l, n, n.opt.Remote)
	n.scrubber = &scrubber{local: l, node: n}
	n.cleaner = &cleaner{local: l, node: n}
	n.throttler = &throttler{local: l, node: n}
	n.throttler.leader.rate = func() int64 { return n.Config().LeaderThrottledRate() }
	n.throttler.follower.rate = func() int64 { return n.Config().FollowerThrottledRate() }
}

// signal wakes the receiver of a channel with a buffer of one. It does not block.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// parallelTasks limits the concurrency of periodic work.
const parallelTasks = 8

// workerPool runs tasks with limited concurrency. A task that takes longer than maxWait, for example because its
// partition has no quorum, keeps running but releases its slot.
type workerPool struct {
	slots   chan struct{}
	maxWait time.Duration
	wg      sync.WaitGroup // counts the tasks that hold a slot
}

func newWorkerPool(size int, maxWait time.Duration) *workerPool {
	return &workerPool{slots: make(chan struct{}, size), maxWait: maxWait}
}

// run waits for a free slot and then calls f in a new goroutine, which it adds to the WaitGroup all.
func (c *workerPool) run(all *sync.WaitGroup, f func()) {
	c.slots <- struct{}{}
	done := make(chan struct{})
	all.Go(func() {
		defer close(done)
		f()
	})
	c.wg.Go(func() {
		defer func() { <-c.slots }()
		select {
		case <-done:
		case <-time.After(c.maxWait):
		}
	})
}
