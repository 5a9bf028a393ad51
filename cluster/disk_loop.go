package cluster

import (
	"context"

	"github.com/balsa-broker/balsa/internal/retry"
)

// forgetRemoved drops the disk state and the addresses of brokers that were removed from the cluster. It keeps the data
// of brokers that are merely down.
func (n *Node) forgetRemoved() {
	brokers := n.Image().Brokers
	if n.replicas.Current.Load() { // older metadata may lack brokers that have joined since
		n.gossip.Forget(func(node int32) bool { return brokers[node] == nil })
	}
	n.peers.ForgetDisks(brokers)
}

// diskLoop periodically checks the free space. It also stops the broker if the data directory no longer exists.
func (n *Node) diskLoop(ctx context.Context) {
	failed, was, wasReserved := false, false, false
	for {
		if err := n.store.Dir().Check(n.opt.FS); err != nil {
			n.log.Error("The broker stops: its data directory is missing", "err", err)
			go n.opt.OnFailure(err) // OnFailure may call Close, which waits for this goroutine
			return
		}
		full, free, err := n.disk.Check()
		switch {
		case err != nil && !failed:
			failed = true
			n.log.Warn("Free space is unknown", "folder", n.opt.DataDir, "err", err)
		case full && !was:
			n.log.Error("The data disk is nearly full: produce requests are rejected, and leadership moves to "+
				"other brokers",
				"folder", n.opt.DataDir, "free_bytes", free)
		case !full && was:
			n.log.Info("The data disk has free space again: produce requests are accepted",
				"folder", n.opt.DataDir, "free_bytes", free)
		}
		was = full
		n.store.Journal().Trim(n.disk.NeedsSpace())
		n.forgetRemoved()
		reserved := n.disk.Reserved().Load()
		if reserved || wasReserved { // the last pass tells the leaders that there is space again
			n.fullFollowers.Tend(ctx)
		}
		wasReserved = reserved
		if retry.Sleep(ctx, n.timing.Disk) != nil {
			return
		}
	}
}
