package cluster

import (
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// noLeader is the Leader of a partition that has none.
var noLeader = Leader{Node: -1, Epoch: -1}

// Leader returns the leader of a partition, or its stand-in if it sleeps. ok is false if none is known or its broker is
// down.
func (n *Node) Leader(t meta.TopicID, p int32) (Leader, bool) {
	entry, ok := n.leaders.Get(meta.PartitionKey{Topic: t, Partition: p})
	if ok && entry.Asleep == nil {
		return n.electedLeader(entry)
	}
	topic, mp, ok := n.Image().Lookup(t, p)
	switch {
	case !ok:
		return noLeader, false
	case topic.InMemory():
		return n.temporaryLeader(topic, p)
	}
	return n.standInOf(topic, mp, entry)
}

func (n *Node) electedLeader(entry *leaders.Leadership) (Leader, bool) {
	if entry.Resigned || !n.Alive(entry.Node) {
		return noLeader, false
	}
	return Leader{Node: entry.Node, Epoch: entry.Epoch}, true
}

// InSync returns the in-sync replicas as the leader last announced them. For a sleeping partition it omits those that
// have since failed or whose broker is down. Without a leader, no replica is known to be in sync. The caller must not
// change the slice.
func (n *Node) InSync(t meta.TopicID, p int32) []int32 {
	topic, mp, ok := n.Image().Lookup(t, p)
	if !ok {
		return nil
	}
	_, inSync := n.Leadership(topic, mp)
	return inSync
}

// Leadership returns the results of Leader and InSync. Without a leader, its node and epoch are -1. It is for callers
// that walk all partitions: it does not search the metadata, which is most of the cost of those two methods.
func (n *Node) Leadership(t *meta.Topic, p *meta.Partition) (leader Leader, inSync []int32) {
	entry, ok := n.leaders.Get(meta.PartitionKey{Topic: t.ID, Partition: p.ID})
	switch {
	case ok && entry.Resigned:
		return noLeader, nil
	case ok && entry.Asleep == nil:
		if l, alive := n.electedLeader(entry); alive {
			return l, entry.InSync
		}
		return noLeader, nil
	case t.InMemory():
		l, _ := n.temporaryLeader(t, p.ID)
		return l, []int32{t.Queue.Broker}
	}
	if at, failed := n.sleepPointOf(t, p, entry); at != nil {
		view := n.sleep.brokers.view()
		if standIn, ok := view.standIn(p, at, failed); ok {
			return Leader{Node: standIn.Node, Epoch: int32(at.Term)}, view.inSync(p, at, failed, standIn)
		}
	}
	return noLeader, nil
}
