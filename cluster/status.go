package cluster

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/transport"
)

// Status summarizes the state of this broker.
type Status struct {
	Node        int32
	ClusterID   string
	Incarnation uint64
	Controller  int32
	Alive       []int32
	Replicas    int
	Opening     int
	Leading     int
	// Awake and Sleeping count the open replicas with and without a running Raft instance. Sleeps and Wakes count the
	// changes between the two states since the start.
	Awake, Sleeping int
	Sleeps, Wakes   uint64
	MovedAsleep     uint64 // partitions whose members this broker has changed without waking them
	Leaderless      int    // local replicas without a leader
	LogBytes        int64
	// Uncommitted entries of the partitions that this broker leads: the sum and the maximum.
	Uncommitted, MaxUncommitted uint64
	Failed                      []api.ReplicaFailure
	Damaged                     int // how many of Failed are damaged
	// NeedsRecovery is how many of Failed are waiting for recovery after a power loss.
	NeedsRecovery int
	Rebuilt       uint64 // damaged replicas rebuilt since the start
	FoundDamage   uint64 // replicas found damaged since the start
	DiskFull      bool
	// ClockOffset and ClockErr are the results of Node.Clock.
	ClockOffset time.Duration
	ClockErr    error
}

// Status returns the current state of this broker.
func (n *Node) Status() Status {
	total, opening, damaged := n.replicas.Counts()
	s := Status{
		Node: n.self, ClusterID: n.ClusterID(), Incarnation: n.incarnation, Controller: n.Controller(),
		Alive:    n.peers.Liveness().List(),
		Replicas: total, Opening: opening, Leaderless: n.failover.Leaderless(), DiskFull: n.disk.IsFull(),
		Failed: n.replicas.Failures(), Damaged: damaged, Rebuilt: n.Repair.Rebuilt.Load(),
		FoundDamage: n.replicas.FoundDamaged.Load(),
		Awake:       n.replicas.Awake(), Sleeping: n.replicas.Sleeping(),
		Sleeps: n.sleep.Sleeps(), Wakes: n.Wakes(), MovedAsleep: n.sleepMover.Moved.Load(),
	}
	s.ClockOffset, s.ClockErr = n.Clock()
	n.addTemporary(&s)
	for _, f := range s.Failed {
		if f.NeedsRecovery {
			s.NeedsRecovery++
		}
	}
	for _, r := range n.replicas.All() {
		p := r.Partition()
		if p == nil && r.Stands.Load() {
			s.Leading++
		}
		if p != nil {
			b := p.Summary()
			if b.Leading {
				s.Leading++
			}
			s.LogBytes += b.Size
			s.Uncommitted += b.Uncommitted
			s.MaxUncommitted = max(s.MaxUncommitted, b.Uncommitted)
		}
	}
	return s
}

// addTemporary counts the in-memory partitions in the status of the broker.
func (n *Node) addTemporary(s *Status) {
	count := n.temporary.Count()
	_, files := n.temporary.Usage()
	s.Replicas += count
	s.Leading += count
	s.LogBytes += files
}

// RaftStatus describes Raft on this broker: the controller group, the traffic of all groups, and partition elections.
// For a single partition, see Partition.Status.
type RaftStatus struct {
	Controller controller.RaftStatus `json:"controller"`
	Transport  transport.Stats       `json:"transport"`
	Leaderless int                   `json:"leaderless_replicas"`
	Elections  uint64                `json:"elections_started"`
	Terms      uint64                `json:"term_changes"`
	Won        uint64                `json:"leaderships_won"`
	Lost       uint64                `json:"leaderships_lost"`
}

// RaftStatus returns the current values. They are not read atomically.
func (n *Node) RaftStatus() RaftStatus {
	return RaftStatus{
		Controller: n.ctl.Raft(), Transport: n.mux.Stats(), Leaderless: n.failover.Leaderless(),
		Elections: n.failover.Elections.Load(),
		Terms:     n.store.Votes().TermChanges(), Won: n.sleep.Publisher().Won(), Lost: n.sleep.Publisher().Lost(),
	}
}
