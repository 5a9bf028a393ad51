package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/segment/remote"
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

// FormerIDs returns the IDs under which the cluster used its object store before it was recovered, newest first. The
// broker must have an object store.
func (n *Node) FormerIDs(ctx context.Context) (former []string, err error) {
	stored, err := n.opt.Remote.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	for id := n.ClusterID(); ; {
		i := slices.IndexFunc(stored, func(old string) bool {
			_, _, ok := controller.RecoveredFrom(id, old)
			return ok
		})
		if i < 0 {
			return former, nil
		}
		id = stored[i]
		former, stored = append(former, id), slices.Delete(stored, i, i+1)
	}
}
