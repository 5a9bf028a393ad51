package cluster

import (
	"time"
)

// Status sums up this broker's part.
type Status struct {
	Node        int32
	ClusterID   string
	Incarnation uint64
	Controller  int32
	Alive       []int32
	Replicas    int
	Opening     int
	Leading     int
	Leaderless  int // groups with a replica here that look for a leader
	LogBytes    int64
	// Uncommitted entries of all logs that are led here, and of the one that has most.
	Uncommitted, MaxUncommitted uint64
	Failed                      []ReplicaFailure
	Damaged                     int // of Failed
	// NeedsRecovery, of Failed: replicas that rest after a loss of power under flush policy replicated.
	NeedsRecovery int
	Rebuilt       uint64 // damaged replicas whose successors vote, in this run
	FoundDamage   uint64 // replicas found damaged in this run
	DiskFull      bool
	// ClockOffset is the median of the living brokers' wall clocks minus this one's; ClockErr says why nothing is deleted
	// by age here (safety rule 19), nil when it is.
	ClockOffset time.Duration
	ClockErr    error
}

// ReplicaFailure is a replica that does not open, or stopped.
type ReplicaFailure struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Replica   uint64 `json:"replica"`
	Damaged   bool   `json:"damaged"` // it does not serve before it is rebuilt; else it is opened again by itself
	Reason    string `json:"reason"`
	// NeedsRecovery: it lost power under flush policy replicated and rests (docs/design/recovery.md).
	NeedsRecovery bool   `json:"needs_recovery,omitempty"`
	Waits         string `json:"waits,omitempty"` // why it is not rebuilt yet
}

// Status of this broker.
func (n *Node) Status() Status {
	total, opening, damaged := n.replicas.state()
	s := Status{
		Node: n.self, ClusterID: n.ClusterID(), Incarnation: n.identity.Incarnation, Controller: n.Controller(), Alive: n.alive.List(),
		Replicas: total, Opening: opening, Leaderless: n.failover.Leaderless(), DiskFull: n.disk.isFull(),
		Failed: n.replicas.failures(), Damaged: damaged, Rebuilt: n.Repair.rebuilt.Load(), FoundDamage: n.replicas.foundDamaged.Load(),
	}
	s.ClockOffset, s.ClockErr = n.Clock()
	for _, f := range s.Failed {
		if f.NeedsRecovery {
			s.NeedsRecovery++
		}
	}
	for _, r := range n.replicas.open() {
		if p := r.Partition(); p != nil {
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
