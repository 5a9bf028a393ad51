package cluster

import (
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/partition"
)

// replica is one partition replica that the metadata places on this broker and on this disk.
type replica struct {
	failover.Replica
	key   meta.PartitionKey
	topic string
	dir   string

	endpoint  atomic.Pointer[transport.Endpoint]
	stepping  atomic.Bool // a membership change is pending
	retaining atomic.Bool // retention is running, or its command is not committed yet
	overruled atomic.Bool // the partition is recovered from another log; see overruled

	// The remaining fields are guarded by replicaTable.mu.
	found    bool // its directory existed at startup, so stale metadata may open it
	old      bool // it was opened from stale metadata
	busy     bool // being opened, closed or restarted
	err      error
	retryAt  time.Time
	damaged  bool                   // reopening cannot fix err, so the replica must be rebuilt
	waits    string                 // why it has not been rebuilt or recovered yet
	failures int                    // consecutive write failures, for the backoff
	unclean  *partition.LogPosition // set while it waits for recovery after a power loss
	refused  uint64                 // the term of a recovery that it rejected
}

// led returns the partition, and whether this replica serves as its leader.
func (r *replica) led() (p *partition.Partition, ok bool) {
	if p = r.Running.Load(); p != nil {
		_, ok = p.Leading()
	}
	return p, ok
}

// preference is the order in which a partition's replicas are to lead. It is the order of the metadata, but replicas on drained
// brokers come last.
func preference(img *meta.Image, p *meta.Partition) []partition.Replica {
	order := make([]partition.Replica, 0, len(p.Replicas))
	for _, drained := range []bool{false, true} {
		for _, r := range p.Replicas {
			if img.Draining(r.Node) == drained {
				order = append(order, raftReplica(r))
			}
		}
	}
	return order
}

// progress returns the match index of another replica of a group that this replica leads, and when that replica was
// last caught up.
func (r *replica) progress(id uint64) (match uint64, caughtUp time.Time, ok bool) {
	if e := r.endpoint.Load(); e != nil {
		return e.Progress(id)
	}
	return 0, time.Time{}, false
}

func raftReplica(r meta.Replica) partition.Replica { return partition.Replica{Node: r.Node, ID: r.ID} }
