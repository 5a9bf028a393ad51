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
	overruled atomic.Bool // another replica's log was chosen for recovery; see func overruled

	// The remaining fields are guarded by replicaTable.mu.
	found    bool // the directory existed at startup, so stale metadata may open the replica
	old      bool // the replica was opened from stale metadata
	busy     bool // being opened, closed or restarted
	err      error
	retryAt  time.Time
	damaged  bool                   // reopening cannot fix err, so the replica must be rebuilt
	waits    string                 // why the replica has not been rebuilt or recovered yet
	failures int                    // consecutive write failures, for the backoff
	unclean  *partition.LogPosition // set while the replica waits for recovery after a power loss
	refused  uint64                 // the term of a recovery that the replica rejected
}

// led returns the partition, and whether this replica serves as its leader.
func (r *replica) led() (p *partition.Partition, ok bool) {
	if p = r.Running.Load(); p != nil {
		_, ok = p.Leading()
	}
	return p, ok
}

// preference returns a partition's replicas in their order of preference as leader. This is the order in the metadata,
// except that replicas on drained brokers come last.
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

// progress returns a follower's match index, and the time at which the follower was last caught up. r must be the
// leader.
func (r *replica) progress(id uint64) (match uint64, caughtUp time.Time, ok bool) {
	if e := r.endpoint.Load(); e != nil {
		return e.Progress(id)
	}
	return 0, time.Time{}, false
}

func raftReplica(r meta.Replica) partition.Replica { return partition.Replica{Node: r.Node, ID: r.ID} }
