package cluster

import (
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/transport"
)

// RaftStatus is how Raft stands on this broker: the controller's group, the traffic of all groups, and what the failover driver
// is at. Partitions are in Partition.Status.
type RaftStatus struct {
	Controller controller.RaftStatus `json:"controller"`
	Transport  transport.Stats       `json:"transport"`
	Leaderless int                   `json:"leaderless_replicas"`
	Elections  uint64                `json:"elections_started"`
	Terms      uint64                `json:"term_changes"`
	Won        uint64                `json:"leaderships_won"`
	Lost       uint64                `json:"leaderships_lost"`
}

// RaftStatus takes a look; the fields are not of one instant.
func (n *Node) RaftStatus() RaftStatus {
	return RaftStatus{
		Controller: n.ctl.Raft(), Transport: n.mux.Stats(), Leaderless: n.failover.Leaderless(), Elections: n.failover.Stood.Load(),
		Terms: n.store.votes.TermChanges(), Won: n.won.Load(), Lost: n.lost.Load(),
	}
}
