package cluster

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/controller"
)

// Quorum is the state of the controller group as this broker sees it.
type Quorum struct {
	Leader    int32 // -1: none is known
	Term      uint64
	Committed uint64
	Members   []controller.Progress
}

// Quorum asks the members of the controller group for their progress.
func (n *Node) Quorum(ctx context.Context) Quorum {
	members := n.ctl.Progress(ctx)
	status := n.ctl.Raft()
	return Quorum{Leader: n.Controller(), Term: status.Term, Committed: status.Commit, Members: members}
}
