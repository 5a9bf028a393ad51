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
	stepping  atomic.Bool // a change of its group's members is not answered yet
	retaining atomic.Bool // retention is at work, or its command not committed yet
	overruled atomic.Bool // the partition is to go on from another log: see replicas.overrule

	// Of the reconciler, under replicas.mu.
	found    bool // its folder was there when the broker started, and may be opened by metadata from before that
	old      bool // it is opened by such metadata
	busy     bool // being opened, closed or restarted
	err      error
	retryAt  time.Time
	damaged  bool                // err is of a kind that opening again does not cure: it is to be rebuilt (damage_repair.go)
	waits    string              // why it is not rebuilt yet
	failures int                 // of its store, each time it was open
	unclean  *partition.Standing // it rests after a loss of power (powerloss.go)
	refused  uint64              // the term of a choice that it could not carry out
}

// led returns the partition, and whether this replica serves as its leader.
func (r *replica) led() (p *partition.Partition, ok bool) {
	if p = r.Running.Load(); p != nil {
		_, ok = p.Leading()
	}
	return p, ok
}

func (r *replica) preferredLeader() (partition.Replica, bool) {
	if order := r.Order.Load(); order != nil && len(*order) > 0 {
		return (*order)[0], true
	}
	return partition.Replica{}, false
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
