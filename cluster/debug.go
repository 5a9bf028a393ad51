package cluster

import (
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/transport"
)

// RaftStatus describes Raft on this broker: the controller group, the traffic of all groups, and partition elections.
// For a single partition, see Partition.Status.
type RaftStatus struct {
	Controller controller.RaftStatus `json:"controller"`
	Transport  transport.Stats       `json:"transport"`
	Leaderless int                   `json:"leaderless_replicas"`
	Elections  uint64                `json:"elections_started"`
	Terms      uint64                `json:"term_changes"`
	Won        uint64                `json:"leaderships_won"`
	Lost       uint64                `json:"leaderships_lost"`
}

// RaftStatus returns the current values. They are not read atomically.
func (n *Node) RaftStatus() RaftStatus {
	return RaftStatus{
		Controller: n.ctl.Raft(), Transport: n.mux.Stats(), Leaderless: n.failover.Leaderless(),
		Elections: n.failover.Elections.Load(),
		Terms:     n.store.votes.TermChanges(), Won: n.won.Load(), Lost: n.lost.Load(),
	}
}
