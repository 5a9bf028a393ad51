package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// onLeader is called when a local replica gains or loses leadership. A stand-in is not announced, because every broker
// computes it.
func (n *Node) onLeader(r *replica, p *partition.Partition, leading bool, epoch int32) {
	if p.SleptIn(epoch) {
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

// announceLeader announces that a local replica has been elected.
func (n *Node) announceLeader(r *replica, p *partition.Partition, epoch int32) {
	r.HadLeader.Store(true)
	inSync := n.liveVoters(r.key, p)
	n.announce.Announce(&leaders.Leadership{Key: r.key, Node: n.self, Epoch: epoch, Seq: 1, InSync: inSync})
	n.sleep.starts.elected(r)
	n.failover.Kick()
	n.Balancer.wakeDrain(n.Image())
}

// liveVoters returns the brokers that a new leader announces as in sync before all followers have responded. It
// excludes a broker that returned with an empty disk: that broker's old replica is lost, and its new replica is not a
// voter yet.
func (n *Node) liveVoters(k meta.PartitionKey, p *partition.Partition) (nodes []int32) {
	img := n.Image()
	_, mp, ok := img.Lookup(k.Topic, k.Partition)
	if !ok {
		return nil
	}
	voters := p.Voters()
	for _, x := range preference(img, mp) {
		if b := img.Brokers[x.Node]; b != nil && n.aliveAs(x.Node, b.Incarnation) && slices.Contains(voters, x) {
			nodes = append(nodes, x.Node)
		}
	}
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
			p := r.Partition()
			if p == nil {
				continue
			}
			epoch, leading := p.Leading()
			if !leading || p.Asleep() {
				continue
			}
			n.repeatOutdatedElection(r, epoch)
			nodes := inSyncNodes(r,
				slices.DeleteFunc(p.InSync(), func(x partition.Replica) bool { return n.unconfirmed(r, x) }))
			l, ok := n.leaders.Get(r.key)
			if ok && l.Node == n.self && l.Epoch == epoch && slices.Equal(l.InSync, nodes) && !l.Resigned {
				continue
			}
			seq := uint32(1)
			if ok && l.Epoch == epoch {
				seq = l.Seq + 1
			}
			n.announce.Announce(&leaders.Leadership{Key: r.key, Node: n.self, Epoch: epoch, Seq: seq, InSync: nodes})
		}
		if time.Since(last) >= n.timing.AntiEntropy {
			last = time.Now()
			n.announce.Compare()
		}
	}
}

// unconfirmed reports whether the connection to a follower's broker was lost or established after the follower was last
// caught up. That broker may have restarted, even with an empty disk, so a rolling restart must not rely on the
// follower's earlier state. The check of min.insync.replicas still counts such a follower, because a connection may
// break only briefly.
func (n *Node) unconfirmed(r *replica, x partition.Replica) bool {
	at, ok := n.links.Load(x.Node)
	e := r.endpoint.Load()
	if !ok || e == nil || x == r.Self {
		return false
	}
	_, last, _ := e.Progress(x.ID)
	return last.Before(at.(time.Time))
}

// inSyncNodes returns the brokers of the in-sync replicas, in the order of the metadata.
func inSyncNodes(r *replica, inSync []partition.Replica) []int32 {
	out := make([]int32, 0, len(inSync))
	for _, x := range failover.OrderVoters(inSync, r.Order.Load()) {
		out = append(out, x.Node)
	}
	return out
}
