package failover

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/partition"
)

// Group is the local member of a Raft group. The methods are documented on partition.Partition.
type Group interface {
	Raft() *raft.Raft
	Voters() []partition.Replica
	Term(index uint64) (uint64, bool)
	Writable() bool
	PreVoting() bool
	SavingVote() bool
	YieldToElection()
}

// Replica is what the driver keeps about a local replica. Any goroutine may read it.
type Replica struct {
	Self    partition.Replica
	Running atomic.Pointer[partition.Partition] // nil while the replica is not open
	Order   atomic.Pointer[[]partition.Replica] // the replicas in the order of leadership preference
	Opened  time.Time                           // set before Running

	Controller Group // replaces Running for the member of the controller group

	HadLeader  atomic.Bool
	Starting   atomic.Bool   // a poll has asked the sleeping replica to start
	votersTerm atomic.Uint64 // the highest term in the poll that last told this replica to campaign
	lastLeader atomic.Pointer[seenLeader]
	electing   atomic.Pointer[raft.Raft] // set while a TimeoutNow for this Raft instance is pending
}

// seenLeader is a replica's leader at the last inspection.
type seenLeader struct {
	id   raft.ServerID
	node int32
}

func (r *Replica) Partition() *partition.Partition { return r.Running.Load() }

// group returns nil if the replica is not open.
func (r *Replica) group() Group {
	if p := r.Partition(); p != nil {
		return p.Group()
	}
	return r.Controller
}

// Raft returns nil if the replica is not open, or sleeps.
func (r *Replica) Raft() *raft.Raft {
	if p := r.group(); p != nil {
		return p.Raft()
	}
	return nil
}

// PreferredLeader returns the first replica of Order.
func (r *Replica) PreferredLeader() (partition.Replica, bool) {
	if order := r.Order.Load(); order != nil && len(*order) > 0 {
		return (*order)[0], true
	}
	return partition.Replica{}, false
}

// Voters returns the voters of the Raft configuration in the order of the metadata. That order is the same on every
// broker, so all brokers break ties in the same way.
func (r *Replica) Voters() []partition.Replica {
	p := r.group()
	if p == nil {
		return nil
	}
	return OrderVoters(p.Voters(), r.Order.Load())
}

func (r *Replica) setLastLeader(leader partition.Replica) {
	if leader == (partition.Replica{}) {
		r.lastLeader.Store(nil)
		return
	}
	r.lastLeader.Store(&seenLeader{id: leader.ServerID(), node: leader.Node})
}

// OrderVoters sorts voters by their position in the argument order. Voters that are not listed there come last.
func OrderVoters(voters []partition.Replica, order *[]partition.Replica) []partition.Replica {
	if order == nil {
		return voters
	}
	out := make([]partition.Replica, 0, len(voters))
	for _, r := range *order {
		if slices.Contains(voters, r) {
			out = append(out, r)
		}
	}
	for _, r := range voters {
		if !slices.Contains(out, r) {
			out = append(out, r)
		}
	}
	return out
}

func Leader(ra *raft.Raft) partition.Replica {
	_, id := ra.LeaderWithID()
	return partition.ReplicaOf(id)
}

func Voters(ra *raft.Raft) []partition.Replica {
	f := ra.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	servers := f.Configuration().Servers
	out := make([]partition.Replica, 0, len(servers))
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			out = append(out, partition.ReplicaOf(s.ID))
		}
	}
	return out
}

func IsVoter(ra *raft.Raft, self partition.Replica) bool {
	return slices.Contains(Voters(ra), self)
}
