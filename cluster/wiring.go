package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// Here the node connects its parts: transport, gossip, leaders, failover and the table of replicas.

func (n *Node) call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	return n.mux.Call(ctx, node, k, payload)
}

func (n *Node) gone(node int32) bool { return !n.alive.IsAlive(node) }

// electable shows the failover driver the table of replicas.
type electable struct{ *replicas }

func (e electable) Get(id uint64) (*failover.Replica, bool) {
	if r, ok := e.get(id); ok {
		return &r.Replica, true
	}
	return nil, false
}

func (e electable) Open() []*failover.Replica {
	open := e.open()
	out := make([]*failover.Replica, len(open))
	for i, r := range open {
		out[i] = &r.Replica
	}
	return out
}

func (e electable) Restart(id uint64) {
	if r, ok := e.get(id); ok {
		e.restart(r)
	}
}

// resigned hears that another broker leads a partition no more.
func (n *Node) resigned(l *leaders.Leadership) {
	if r, ok := n.replicas.find(l.Key); ok {
		n.failover.Resigned(&r.Replica, l.Node)
	}
}

func (n *Node) deleteVotes(id uint64) error { return n.votes.Delete(id) }
func (n *Node) replicaOpened(r *replica)    { n.failover.Opened(&r.Replica) }
func (n *Node) replicaDamaged()             { n.repair.damaged.Add(1) }

func (n *Node) knownMembers() map[int32]gossip.Member {
	select {
	case <-n.started:
		return n.gossip.Known()
	default:
		return nil
	}
}

// resolve finds the address of a broker. Gossip has the newest one, then its registration, then the addresses remembered over a
// restart.
func (n *Node) resolve(node int32) (string, bool) {
	select {
	case <-n.started:
	default:
		return "", false
	}
	if m, ok := n.gossip.Member(node); ok && m.ClusterAddr != "" {
		return m.ClusterAddr, true
	}
	if b := n.Image().Brokers[node]; b != nil && b.ClusterAddr != "" {
		return b.ClusterAddr, true
	}
	if h, ok := n.gossip.Hint(node); ok && h.Cluster != "" {
		return h.Cluster, true
	}
	return "", false
}

// mayRelay reports whether a relay is worth trying. Older brokers do not relay.
func (n *Node) mayRelay(node int32) bool {
	return n.isStarted() && usesLeases(n.Image()) && n.Alive(node)
}

// onPeer is called when a connection to another broker is made or lost. It must not block.
func (n *Node) onPeer(e transport.PeerEvent) {
	select {
	case <-n.started:
	default:
		return
	}
	n.links.Store(e.Node, time.Now())
	select {
	case n.linked <- struct{}{}:
	default:
	}
	if e.Ended {
		n.ended.Store(e.Node, n.Image())
	} else {
		n.ended.Delete(e.Node)
	}
	switch {
	case e.Up:
		n.alive.SetRefused(e.Node, false)
		n.failover.NodeUp(e.Node)
		n.announce.Pull(e.Node)
	case e.Refused:
		n.alive.SetRefused(e.Node, true)
	}
}

// onAlive is called when another broker is gone or back.
func (n *Node) onAlive(node int32, alive bool) {
	if alive {
		n.log.Info("Broker is reachable", "node", node)
		n.announce.Pull(node)
		return
	}
	n.log.Warn("Broker is gone", "node", node)
	n.failover.NodeDown()
	if n.ctx.Err() == nil {
		go n.replaceController(node)
	}
}

// pingLoop tells every known broker that this one lives, and whether its disk is full.
func (n *Node) pingLoop(ctx context.Context) {
	for sleep(ctx, n.timing.Ping) {
		ping := n.disk.ping()
		for _, id := range n.knownBrokers() {
			n.mux.Notify(id, wire.KindPing, ping)
		}
		n.alive.Tick(n.timing.Ping)
	}
}

func (n *Node) knownBrokers() []int32 {
	img := n.Image()
	var ids []int32
	for id := range img.Brokers {
		if id != n.self {
			ids = append(ids, id)
		}
	}
	for id, m := range n.gossip.Known() {
		if m.Alive && img.Brokers[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}
