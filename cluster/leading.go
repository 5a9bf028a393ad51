package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/partition"
)

// onLeader is called when a local replica gains or loses leadership. A stand-in is not announced, because every broker
// computes it.
func (n *Node) onLeader(r *replica, p *partition.Partition, leading bool, epoch int32) {
	if p.Sleep().SleptIn(epoch) {
		return
	}
	n.log.Debug("Leadership of a partition", "topic", r.topic, "partition", r.key.Partition, "term", epoch, "leading", leading)
	if leading {
		n.won.Add(1)
		n.announceLeader(r, p, epoch)
		return
	}
	n.lost.Add(1)
	n.announce.Announce(&leaders.Leadership{Key: r.key, Node: n.self, Epoch: epoch, Resigned: true})
	n.failover.Kick()
}

// wonElection is an election that a local replica has won and announced.
type wonElection struct {
	epoch int32
	at    time.Time
}

// announceLeader announces that a local replica has been elected.
func (n *Node) announceLeader(r *replica, p *partition.Partition, epoch int32) {
	r.HadLeader.Store(true)
	r.elected.Store(&wonElection{epoch, time.Now()})
	n.announceUntilInSync(r, p, epoch, firstRecheck)
	n.sleep.starts.elected(r)
	n.reassigner.queue.add(r)
	n.failover.Kick()
	n.Balancer.wakeDrain(n.Image())
}

// A new leader checks again for followers that have answered, after pauses that double between these limits.
const (
	firstRecheck = 5 * time.Millisecond
	lastRecheck  = 500 * time.Millisecond
)

// announceUntilInSync announces a new leader's in-sync set. While a live voter is missing, it does so again after a
// pause, because a healthy follower answers long before the next pass of leadersLoop.
func (n *Node) announceUntilInSync(r *replica, p *partition.Partition, epoch int32, pause time.Duration) {
	nodes := n.announceInSync(r, p, epoch)
	missing := func(v partition.Replica) bool { return n.Alive(v.Node) && !slices.Contains(nodes, v.Node) }
	if pause > lastRecheck || !slices.ContainsFunc(p.Group().Voters(), missing) {
		return
	}
	time.AfterFunc(pause, func() {
		if now, leading := p.Leading(); leading && now == epoch && !p.Sleep().Asleep() && n.ctx.Err() == nil {
			n.announceUntilInSync(r, p, epoch, 2*pause)
		}
	})
}

// announceInSync announces an elected leader with its in-sync set, unless the leader table has both. It returns the
// set.
func (n *Node) announceInSync(r *replica, p *partition.Partition, epoch int32) []int32 {
	// The entry is read first, so that a concurrent call with a newer set is not overruled.
	l, ok := n.leaders.Get(r.key)
	inSync := slices.DeleteFunc(p.Followers().InSync(), func(x partition.Replica) bool { return n.unconfirmed(r, p, x) })
	nodes, seq := inSyncNodes(r, inSync), uint32(1)
	if ok && l.Epoch == epoch {
		if l.Node == n.self && slices.Equal(l.InSync, nodes) {
			return nodes
		}
		seq = l.Seq + 1
	}
	n.announce.Announce(&leaders.Leadership{Key: r.key, Node: n.self, Epoch: epoch, Seq: seq, InSync: nodes})
	return nodes
}

// leadersLoop announces changed in-sync sets, periodically and whenever a connection is established or lost. It also
// triggers the periodic comparison of leader tables.
func (n *Node) leadersLoop(ctx context.Context) {
	last := time.Now()
	tick := time.NewTicker(n.timing.ISRAnnounce)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-n.linked:
		}
		for _, r := range n.replicas.open() {
			n.announceChanges(r)
		}
		if time.Since(last) >= n.timing.AntiEntropy {
			last = time.Now()
			n.announce.Compare()
		}
	}
}

// announceChanges brings the leader table up to date if a replica is an elected leader.
func (n *Node) announceChanges(r *replica) {
	p := r.Partition()
	if p == nil {
		return
	}
	epoch, leading := p.Leading()
	if won := r.elected.Load(); leading && !p.Sleep().Asleep() && won != nil && won.epoch == epoch {
		n.repeatOutdatedElection(r, epoch)
		n.announceInSync(r, p, epoch)
	}
}

// unconfirmed reports whether the connection to a follower's broker was lost or established after the follower was last
// caught up. That broker may have restarted, even with an empty disk, so a rolling restart must not rely on the
// follower's earlier state. The check of min.insync.replicas still counts such a follower, because a connection may
// break only briefly.
//
// A follower that has not answered since a wake stays in sync if it was in sync while the group slept.
func (n *Node) unconfirmed(r *replica, p *partition.Partition, x partition.Replica) bool {
	if x == r.Self {
		return false
	}
	if p.Followers().PresumedInSync(x) {
		_, mp, ok := n.Image().Lookup(r.key.Topic, r.key.Partition)
		view := n.sleep.brokers.view()
		if ok {
			_, ok = view.usable(mp, x)
		}
		return !ok || view[x.Node].offer != offerReady || n.linkChanged(x.Node, r.elected.Load().at)
	}
	_, caughtUp, _ := r.progress(x.ID)
	return n.linkChanged(x.Node, caughtUp)
}

// linkChanged reports whether the connection to a broker was lost or established after a time.
func (n *Node) linkChanged(node int32, since time.Time) bool {
	at, ok := n.links.Load(node)
	return ok && since.Before(at.(time.Time))
}

// inSyncNodes returns the brokers of the in-sync replicas, in the order of the metadata.
func inSyncNodes(r *replica, inSync []partition.Replica) []int32 {
	out := make([]int32, 0, len(inSync))
	for _, x := range failover.OrderVoters(inSync, r.Order.Load()) {
		out = append(out, x.Node)
	}
	return out
}
