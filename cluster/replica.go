package cluster

import (
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
)

// replica is one partition replica that the metadata places on this broker and on this disk.
type replica struct {
	failover.Replica
	key       meta.PartitionKey
	topic     string
	dir       string
	hasLedger bool // the topic is a queue
	internal  bool

	endpoint    atomic.Pointer[transport.Endpoint]
	stepping    atomic.Bool // a membership change is pending
	stepSkipped atomic.Bool // the reassigner saw the replica while stepping was set
	retaining   atomic.Bool // retention is running, or its command is not committed yet
	overruled   atomic.Bool // another replica's log was chosen for recovery; see func overruled
	repeating   atomic.Bool // see Node.repeatOutdatedElection

	handedOver time.Time // see reassigner.handOver; owned by the goroutine that holds stepping

	elected atomic.Pointer[wonElection] // the last one, or nil

	stands atomic.Bool // the replica is the stand-in of its sleeping partition
	// nextYield is the earliest Unix time, in ns, at which starter.yieldToBacklog may put the replica to sleep again.
	nextYield atomic.Int64

	// settling serializes sleeper.settle and the loading of a resting replica. It is taken before replicaTable.mu.
	settling   iolock.Mutex
	timer      *time.Timer // see sleeper.schedule; guarded by settling
	leftBehind bool        // see sleeper.setLeftBehind
	wanted     uint8       // a bit for each startReason for which a start is queued; guarded by starter.mu

	// The remaining fields are guarded by replicaTable.mu.
	point               *partition.SleepPoint // set with restStored
	rest                restKind
	classified          bool // rest has been decided
	unwanted            bool // the metadata no longer lists the replica
	isAwake, isSleeping bool // how the table counts the replica
	found               bool // the directory existed at startup, so stale metadata may open the replica
	old                 bool // the replica was opened from stale metadata
	busy                bool // being opened, closed or restarted
	err                 error
	retryAt             time.Time
	damaged             bool                   // reopening cannot fix err, so the replica must be rebuilt
	waits               string                 // why the replica has not been rebuilt or recovered yet
	failures            int                    // consecutive write failures, for the backoff
	unclean             *partition.LogPosition // set while the replica waits for recovery after a power loss
	refused             uint64                 // the term of a recovery that the replica rejected
}

// stopTimer cancels the timer of a sleeping replica. r.settling must be held.
func (r *replica) stopTimer() {
	if r.timer != nil {
		r.timer.Stop()
		r.timer = nil
	}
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
