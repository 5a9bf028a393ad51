package cluster

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/remote"
)

var errNotTheController = errors.New("this broker is not the controller")

// Remote returns the broker's object store, or nil if it has none.
func (n *Node) Remote() *remote.Client { return n.opt.Remote }

// ConfirmController commits an empty change to prove that this broker is the controller, and returns its Raft term.
// Image then includes every change that was committed before the call. It needs TrustLevel.
func (n *Node) ConfirmController(ctx context.Context) (term uint64, err error) {
	term = n.ctl.Raft().Term
	if !n.ctl.IsLeader() {
		return 0, errNotTheController
	}
	if _, err := n.ctl.Propose(ctx, meta.SetParameters{}); err != nil {
		return 0, err
	}
	if !n.ctl.IsLeader() || n.ctl.Raft().Term != term { // another controller has committed the change
		return 0, errNotTheController
	}
	return term, nil
}
