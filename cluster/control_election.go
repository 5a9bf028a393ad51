package cluster

import (
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/partition"
)

// controllerGroup presents the controller group to the failover driver, which elects its leader like a partition's.
type controllerGroup struct {
	*controller.Election
	node *Node
}

func (n *Node) newControllerReplica() *failover.Replica {
	return &failover.Replica{
		Self:       partition.ReplicaOf(n.identity.Member().ServerID()),
		Controller: controllerGroup{n.ctl.Election(), n},
	}
}

// Voters returns the voters in the order of Raft's configuration, except that drained brokers come last.
func (g controllerGroup) Voters() []partition.Replica {
	img := g.node.Image()
	var preferred, drained []partition.Replica
	for _, v := range failover.Voters(g.Raft()) {
		if img.Draining(v.Node) {
			drained = append(drained, v)
		} else {
			preferred = append(preferred, v)
		}
	}
	return append(preferred, drained...)
}

// mixedVersions reports whether a broker runs another release, which may not answer polls about the controller group.
func (n *Node) mixedVersions() bool {
	for _, b := range n.Image().Brokers {
		if b.Version != n.opt.Version {
			return true
		}
	}
	return false
}
