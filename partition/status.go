package partition

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Status describes a replica, for describe commands, metrics and elections.
type Status struct {
	State                                       string // leader, follower, candidate, damaged, closed
	Serving                                     bool
	Asleep                                      bool // the replica sleeps, or is being woken by a proposal
	Term                                        uint64
	Epoch                                       int32
	Leader                                      Replica
	FirstIndex, LastIndex, CommitIndex          uint64
	LastTerm                                    uint64
	LogStart, HighWatermark, LastStable, LogEnd int64
	LocalStart, TieredEnd                       int64 // see Partition.LocalStart and TierStatus.End
	Size                                        int64
	LastContact                                 time.Duration // since the last contact with the leader; 0 on the leader
	Voters, Learners                            []Replica
	InSync                                      []Replica // the leader and the voters within replica.lag.time.max.ms; on the leader only
	Err                                         string
}

// never is the LastContact of a replica that has had no contact with a leader since it started.
const never = 365 * 24 * time.Hour

// Status returns the replica's status. The fields are not read atomically.
func (p *Partition) Status() Status { return p.engine.status() }

// Summary is the cheap part of Status, for callers that examine thousands of partitions.
type Summary struct {
	Size int64 // bytes of the log's segments
	// Uncommitted is the number of uncommitted entries on the serving leader, and 0 elsewhere.
	Uncommitted uint64
	Leading     bool // the replica is the serving leader
}

// Summary does not wait for Raft and does not allocate. The fields are not read atomically.
func (p *Partition) Summary() Summary { return p.engine.summary() }

// SizeFrom returns the size in bytes of this replica's entries from index on.
func (p *Partition) SizeFrom(index uint64) (int64, error) { return p.log.SizeFrom(index) }

func (p *Partition) currentTerm() uint64 {
	if r := p.group.Raft(); r != nil {
		return r.CurrentTerm()
	}
	if b := p.sleep.ballot.Load(); b != nil {
		return b.Term
	}
	return p.sleep.point.Load().Term
}

// Configuration returns the latest Raft configuration, whether the replica runs or sleeps.
func (p *Partition) Configuration() raft.Configuration { return p.engine.configuration() }

// members returns the members of the latest configuration.
func (p *Partition) members() (voters, learners []Replica) { return p.engine.members() }

// split divides a configuration into voters and learners.
func split(c raft.Configuration) (voters, learners []Replica) {
	for _, s := range c.Servers {
		r, err := ParseReplica(string(s.ID))
		if err != nil {
			continue
		}
		if s.Suffrage == raft.Voter {
			voters = append(voters, r)
		} else {
			learners = append(learners, r)
		}
	}
	return voters, learners
}

// Config returns the topic's current settings.
func (p *Partition) Config() config.Topic { return p.o.Config() }

// LogPosition returns the position of an open replica. The fields are not read atomically.
func (p *Partition) LogPosition() LogPosition {
	s := LogPosition{
		Term: p.currentTerm(), LastIndex: p.log.LastIndex(), LogEnd: p.log.NextOffset(), Known: p.HighWatermark(),
		Flushed: p.o.Now(),
	}
	s.LastTerm, _ = p.log.Term(s.LastIndex)
	if s.LastIndex == 0 && p.sleep.Unwritten() {
		s.LastTerm, s.LastIndex = UnwrittenEpoch, 1 // the initial configuration
	}
	s.Voters, _ = p.members()
	if b := p.sleep.ballot.Load(); b != nil && s.LastIndex > b.From.Index {
		s.Voters = p.lastVoters()
	}
	return s
}

// ConfigurationIndex returns the index of the last committed configuration. To change the members, read this index
// first, then read the configuration, and pass the index to Raft. Raft rejects the change if the configuration has
// changed in between.
func (p *Partition) ConfigurationIndex() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state.confIndex
}

// Dir returns the replica's directory, in which other packages may keep files that are derived from the log. Such files
// are deleted with the replica. The caller must not create the directory. The name is empty for an in-memory partition.
func (p *Partition) Dir() (fsys vfs.FS, name string) {
	if !p.engine.durable() {
		return nil, ""
	}
	return p.o.FS, p.o.Dir
}
