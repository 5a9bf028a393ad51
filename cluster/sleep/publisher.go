package sleep

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/partition"
)

// Publisher announces the leaders on this broker and their in-sync sets to the cluster.
type Publisher struct {
	self     int32
	log      *slog.Logger
	timing   timing.Settings
	ctx      context.Context // ends when the broker stops
	tasks    *sync.WaitGroup
	metadata *metaclient.Client
	peers    *peers.View
	locator  *locate.Locator
	starts   *starter
	replicas *replica.Table
	leaders  *leaders.Table
	announce *leaders.Announcer
	failover *failover.Driver
	campaign func(id uint64) error
	balancer *moves.Balancer

	repeating *replica.Notes[bool] // see repeatOutdatedElection
	won, lost atomic.Uint64        // how often a local replica gained or lost leadership
}

// Won returns how often a local replica has gained leadership since the broker started.
func (lp *Publisher) Won() uint64 { return lp.won.Load() }

// Lost returns how often a local replica has lost leadership since the broker started.
func (lp *Publisher) Lost() uint64 { return lp.lost.Load() }

// OnLeader is called when a local replica gains or loses leadership. A stand-in is not announced, because every broker
// computes it.
func (lp *Publisher) OnLeader(r *replica.Local, p *partition.Partition, leading bool, epoch int32) {
	if p.Sleep().SleptIn(epoch) {
		return
	}
	lp.log.Debug("Leadership of a partition",
		"topic", r.Topic, "partition", r.Key.Partition, "term", epoch, "leading", leading)
	if leading {
		lp.won.Add(1)
		lp.announceLeader(r, p, epoch)
		return
	}
	lp.lost.Add(1)
	lp.announce.Announce(&leaders.Leadership{Key: r.Key, Node: lp.self, Epoch: epoch, Resigned: true})
	lp.failover.Kick()
}

// announceLeader announces that a local replica has been elected.
func (lp *Publisher) announceLeader(r *replica.Local, p *partition.Partition, epoch int32) {
	r.HadLeader.Store(true)
	r.Elected.Store(&replica.Election{Epoch: epoch, At: time.Now()})
	lp.announceUntilInSync(r, p, epoch, firstRecheck)
	lp.starts.elected(r)
	lp.replicas.Moved.Add(r)
	lp.failover.Kick()
	lp.balancer.WakeDrain(lp.metadata.Image())
}

// A new leader checks again for followers that have answered, after pauses that double between these limits.
const (
	firstRecheck = 5 * time.Millisecond
	lastRecheck  = 500 * time.Millisecond
)

// announceUntilInSync announces a new leader's in-sync set. While a live voter is missing, it does so again after a
// pause, because a healthy follower answers long before the next pass of Run.
func (lp *Publisher) announceUntilInSync(
	r *replica.Local, p *partition.Partition, epoch int32, pause time.Duration,
) {
	nodes := lp.announceInSync(r, p, epoch)
	missing := func(v partition.Replica) bool { return lp.peers.Alive(v.Node) && !slices.Contains(nodes, v.Node) }
	if pause > lastRecheck || !slices.ContainsFunc(p.Group().Voters(), missing) {
		return
	}
	time.AfterFunc(pause, func() {
		if now, leading := p.Leading(); leading && now == epoch && !p.Sleep().Asleep() && lp.ctx.Err() == nil {
			lp.announceUntilInSync(r, p, epoch, 2*pause)
		}
	})
}

// announceInSync announces an elected leader with its in-sync set, unless the leader table has both. It returns the
// set.
func (lp *Publisher) announceInSync(r *replica.Local, p *partition.Partition, epoch int32) []int32 {
	// The entry is read first, so that a concurrent call with a newer set is not overruled.
	l, ok := lp.leaders.Get(r.Key)
	inSync := slices.DeleteFunc(p.Followers().InSync(), func(x partition.Replica) bool {
		return lp.unconfirmed(r, p, x)
	})
	nodes, seq := inSyncNodes(r, inSync), uint32(1)
	if ok && l.Epoch == epoch {
		if l.Node == lp.self && slices.Equal(l.InSync, nodes) {
			return nodes
		}
		seq = l.Seq + 1
	}
	lp.announce.Announce(&leaders.Leadership{Key: r.Key, Node: lp.self, Epoch: epoch, Seq: seq, InSync: nodes})
	return nodes
}

// Run announces changed in-sync sets, periodically and whenever a connection is established or lost. It also
// triggers the periodic comparison of leader tables.
func (lp *Publisher) Run(ctx context.Context) {
	last := time.Now()
	tick := time.NewTicker(lp.timing.ISRAnnounce)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-lp.peers.Linked():
		}
		for _, r := range lp.replicas.Open() {
			lp.AnnounceChanges(r)
		}
		if time.Since(last) >= lp.timing.AntiEntropy {
			last = time.Now()
			lp.announce.Compare()
		}
	}
}

// AnnounceChanges brings the leader table up to date if a replica is an elected leader.
func (lp *Publisher) AnnounceChanges(r *replica.Local) {
	p := r.Partition()
	if p == nil {
		return
	}
	epoch, leading := p.Leading()
	if won := r.Elected.Load(); leading && !p.Sleep().Asleep() && won != nil && won.Epoch == epoch {
		lp.repeatOutdatedElection(r, epoch)
		lp.announceInSync(r, p, epoch)
	}
}

// unconfirmed reports whether the connection to a follower's broker was lost or established after the follower was last
// caught up. That broker may have restarted, even with an empty disk, so a rolling restart must not rely on the
// follower's earlier state. The check of min.insync.replicas still counts such a follower, because a connection may
// break only briefly.
//
// A follower that has not answered since a wake stays in sync if it was in sync while the group slept.
func (lp *Publisher) unconfirmed(r *replica.Local, p *partition.Partition, x partition.Replica) bool {
	if x == r.Self {
		return false
	}
	if p.Followers().PresumedInSync(x) {
		_, mp, ok := lp.metadata.Image().Lookup(r.Key.Topic, r.Key.Partition)
		view := lp.locator.Brokers()
		if ok {
			_, ok = view.Usable(mp, x)
		}
		return !ok || view.OfferOf(x.Node) != locate.OfferReady || lp.peers.LinkChanged(x.Node, r.Elected.Load().At)
	}
	_, caughtUp, _ := r.Progress(x.ID)
	return lp.peers.LinkChanged(x.Node, caughtUp)
}

// inSyncNodes returns the brokers of the in-sync replicas, in the order of the metadata.
func inSyncNodes(r *replica.Local, inSync []partition.Replica) []int32 {
	out := make([]int32, 0, len(inSync))
	for _, x := range failover.OrderVoters(inSync, r.Order.Load()) {
		out = append(out, x.Node)
	}
	return out
}

// repeatOutdatedElection makes a local leader campaign again if an appointment has taken its term (rule E2). That
// happens if the appointment was concurrent with the election, or if Raft's own timer started the election. It does not
// block.
func (lp *Publisher) repeatOutdatedElection(r *replica.Local, term int32) {
	if term >= lp.metadata.Image().Appointment(r.Key).MinTerm(lp.self) || lp.repeating.Swap(r, true) {
		return
	}
	lp.tasks.Go(func() {
		defer lp.repeating.Swap(r, false)
		if p := r.Partition(); p == nil || !p.Group().Leads(uint64(term)) {
			return
		}
		if err := lp.campaign(r.Self.ID); err != nil {
			lp.log.Debug("Repeating an election", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
		}
	})
}
