package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Local is one partition replica that the metadata places on this broker and on this disk. What only one part of the
// broker remembers about it is in that part's Notes.
type Local struct {
	failover.Replica
	Key       meta.PartitionKey
	Topic     string
	Dir       string
	hasLedger bool // the topic is a queue
	internal  bool

	// Each of these has one writer, and is read without a lock.
	Overruled atomic.Bool                        // by Table.Overrule: another replica's log was chosen for recovery
	Stands    atomic.Bool                        // by the sleeper: the replica stands in for its sleeping partition
	gone      atomic.Bool                        // by the table: the replica was removed, or the table closed
	Endpoint  atomic.Pointer[transport.Endpoint] // by the opener
	Elected   atomic.Pointer[Election]           // by the publisher of leaders: the last election, or nil
	Hold      atomic.Pointer[Hold]               // by the moves of sleeping partitions; may be nil

	// RestingBytes caches the size of the files while the replica is RestStored, or is 0.
	RestingBytes atomic.Int64

	// settling serializes Table.Settle with the loading and removal of the replica. It is taken before Table.mu.
	settling iolock.Mutex

	// The remaining fields are guarded by Table.mu.
	life    lifecycle     // only Table.applyLocked changes it
	counted counted       // how the table counts the replica
	changed chan struct{} // see Table.Changed; nil while nobody waits
}

// Election is an election that a local replica has won and announced.
type Election struct {
	Epoch int32
	At    time.Time
}

// Hold keeps a replica asleep while another broker, or this one, changes the members of its group.
type Hold struct {
	Epoch int32 // of the partition in the metadata that the change follows
	Until time.Time
}

// Held reports whether a sleeping replica waits for the next step of a change of its members, or for the report of it.
func (r *Local) Held(mp *meta.Partition) bool {
	h := r.Hold.Load()
	if h == nil || time.Now().After(h.Until) {
		return false
	}
	p := r.Partition()
	return mp.Epoch <= h.Epoch || (p != nil && p.Sleep().Changing())
}

// Led returns the partition, and whether this replica serves as its leader.
func (r *Local) Led() (p *partition.Partition, ok bool) {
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
				order = append(order, InRaft(r))
			}
		}
	}
	return order
}

// Progress returns a follower's match index, and the time at which the follower was last caught up. r must be the
// leader.
func (r *Local) Progress(id uint64) (match uint64, caughtUp time.Time, ok bool) {
	if e := r.Endpoint.Load(); e != nil {
		return e.Progress(id)
	}
	return 0, time.Time{}, false
}

// InRaft converts a replica of the metadata to its name in a Raft group.
func InRaft(r meta.Replica) partition.Replica { return partition.Replica{Node: r.Node, ID: r.ID} }

// InitialVoters returns the voters with which a partition's group bootstraps.
func InitialVoters(p *meta.Partition) []partition.Replica {
	voters := make([]partition.Replica, len(p.Initial))
	for i, r := range p.Initial {
		voters[i] = InRaft(r)
	}
	return voters
}

// Queue holds the replicas that wait for one goroutine, each at most once, in their order of arrival.
type Queue struct {
	Pending chan struct{} // signalled after each add

	mu     sync.Mutex // guards the fields below
	order  []*Local
	queued Set
}

func NewQueue() *Queue {
	return &Queue{Pending: make(chan struct{}, 1), queued: Set{}}
}

// Add does not block.
func (q *Queue) Add(r *Local) {
	q.mu.Lock()
	if _, ok := q.queued[r]; !ok {
		q.queued[r] = struct{}{}
		q.order = append(q.order, r)
	}
	q.mu.Unlock()
	work.Signal(q.Pending)
}

// Take empties the queue.
func (q *Queue) Take() []*Local {
	q.mu.Lock()
	defer q.mu.Unlock()
	order := q.order
	q.order, q.queued = nil, Set{}
	return order
}
