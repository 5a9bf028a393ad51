package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file connects the transport, gossip, the leader table, the failover driver and the replica table.

// electable adapts the replica table and the controller group to the failover driver.
type electable struct{ node *Node }

func (e electable) Get(id uint64) (*failover.Replica, bool) {
	if id == e.node.ctlReplica.Self.ID {
		return e.node.ctlReplica, true
	}
	if r, ok := e.node.replicas.get(id); ok {
		return &r.Replica, true
	}
	return nil, false
}

func (e electable) Open() []*failover.Replica {
	open := e.node.replicas.open()
	out := make([]*failover.Replica, len(open), len(open)+1)
	for i, r := range open {
		out[i] = &r.Replica
	}
	if e.node.ClusterID() != "" { // the bootstrap starts the first election itself
		out = append(out, e.node.ctlReplica)
	}
	return out
}

// resigned is called when another broker has resigned as a partition's leader.
func (n *Node) resigned(l *leaders.Leadership) {
	if r, ok := n.replicas.find(l.Key); ok {
		n.failover.Resigned(&r.Replica, l.Node)
	}
}

func (n *Node) deleteVotes(id uint64) error { return n.store.votes.Delete(id) }
func (n *Node) releaseLog(dir string) error { return n.store.journal.Release(dir) }
func (n *Node) replicaOpened(r *replica)    { n.failover.Opened(&r.Replica) }

func (n *Node) isStarted() bool {
	select {
	case <-n.started:
		return true
	default:
		return false
	}
}

// awaitStart blocks until Start has finished. It returns false if the node stops first.
func (n *Node) awaitStart() bool {
	select {
	case <-n.started:
		return true
	case <-n.ctx.Done():
		return false
	}
}

func (n *Node) knownMembers() map[int32]gossip.Member {
	if !n.isStarted() {
		return nil
	}
	return n.gossip.Known()
}

// resolve returns a broker's address. It tries gossip, then the broker's registration, then the addresses saved before
// the last restart.
func (n *Node) resolve(node int32) (string, bool) {
	if !n.isStarted() {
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
	if !n.isStarted() {
		return
	}
	n.links.Store(e.Node, time.Now())
	signal(n.linked)
	n.health.Linked(e.Node, e.Up)
	if e.Ended {
		n.ended.Store(e.Node, n.Image())
	} else {
		n.ended.Delete(e.Node)
	}
	switch {
	case e.Up:
		n.peerLog.connected(e.Node)
		n.alive.SetRefused(e.Node, false)
		n.failover.NodeUp(e.Node)
		n.announce.Pull(e.Node)
		n.mux.Notify(e.Node, wire.KindPing, n.ping())
	case e.Refused:
		n.alive.SetRefused(e.Node, true)
	}
}

// onAlive is called when another broker goes down or comes back.
func (n *Node) onAlive(node int32, alive bool) {
	if alive {
		n.peerLog.up(node)
		n.announce.Pull(node)
		n.sleep.refresh()
		return
	}
	n.peerLog.down(node)
	n.sleep.recordOffer(node, offerNone) // it may come back as a new process
	n.sleep.refresh()
	n.failover.NodeDown()
	if n.ctx.Err() == nil && n.mixedVersions() {
		go n.replaceController(node)
	}
}

// pingLoop periodically tells every known broker that this one is alive.
func (n *Node) pingLoop(ctx context.Context) {
	for retry.Sleep(ctx, n.timing.Ping) == nil {
		n.checkHealth()
		n.pingAll()
		n.alive.Tick(n.timing.Ping)
	}
}

func (n *Node) pingAll() {
	ping := n.ping()
	for _, id := range n.knownBrokers() {
		n.mux.Notify(id, wire.KindPing, ping)
	}
}

// ping returns the payload of a ping: 1 if the disk is full, the offer to stand in, and a health.Report. Older
// brokers send and read at most the first two bytes.
func (n *Node) ping() []byte {
	ping := []byte{0, byte(n.sleep.brokers.own.Load())}
	copy(ping, n.disk.ping())
	return n.healthReport().Append(ping)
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
