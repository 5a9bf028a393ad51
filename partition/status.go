package partition

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/config"

	"github.com/hashicorp/raft"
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
func (p *Partition) Status() Status {
	if p.mem != nil {
		return p.memoryStatus()
	}
	s := Status{
		Term: p.currentTerm(), Epoch: -1, FirstIndex: p.log.FirstIndex(), LastIndex: p.log.LastIndex(),
		CommitIndex: p.Committed(), LogStart: p.LogStart(), HighWatermark: p.HighWatermark(),
		LastStable: p.LastStableOffset(), LogEnd: p.log.NextOffset(), Size: p.log.Size(),
		LocalStart: p.LocalStart(), TieredEnd: p.tier.list.Load().end(),
	}
	s.LastTerm, _ = p.log.Term(s.LastIndex)
	s.Voters, s.Learners = p.members()
	s.Epoch, s.Serving = p.Leading()
	r := p.Raft()
	s.Asleep = r == nil || p.Asleep()
	switch {
	case s.Asleep && s.Serving:
		s.State, s.Leader, s.InSync = "leader", p.o.Self, p.inSyncVoters(s.Voters)
	case s.Asleep:
		s.State = "follower"
	default:
		p.addRaftStatus(&s, r)
	}
	if err := p.failed(); err != nil {
		s.State, s.Err = "damaged", err.Error()
	}
	if p.isClosing() {
		s.State = "closed"
	}
	return s
}

// addRaftStatus fills in the role and the leader of a running replica.
func (p *Partition) addRaftStatus(s *Status, r *raft.Raft) {
	_, id := r.LeaderWithID()
	s.Leader, _ = ParseReplica(string(id))
	switch r.State() {
	case raft.Leader:
		s.State = "leader"
		s.InSync = p.inSyncVoters(s.Voters)
	case raft.Candidate:
		s.State = "candidate"
	case raft.Follower:
		s.State = "follower"
	default:
		s.State = "closed"
	}
	if s.State != "leader" {
		s.LastContact = never
		if t := r.LastContact(); !t.IsZero() {
			s.LastContact = time.Since(t)
		}
	}
}

// Summary is the cheap part of Status, for callers that examine thousands of partitions.
type Summary struct {
	Size int64 // bytes of the log's segments
	// Uncommitted is the number of uncommitted entries on the serving leader, and 0 elsewhere.
	Uncommitted uint64
	Leading     bool // the replica is the serving leader
}

// Summary does not wait for Raft and does not allocate. The fields are not read atomically.
func (p *Partition) Summary() Summary {
	if p.mem != nil {
		return Summary{Size: p.mem.Size(), Leading: p.leading.Load() >= 0}
	}
	b := Summary{Size: p.log.Size()}
	_, b.Leading = p.Leading()
	if b.Leading && !p.Asleep() {
		committed := p.Committed() // read before LastIndex; the commit index only grows
		b.Uncommitted = max(p.log.LastIndex(), committed) - committed
	}
	return b
}

// ReplicaBacklog is the amount of the leader's log that another replica does not have.
type ReplicaBacklog struct {
	Replica Replica
	Bytes   int64 // measured in the leader's files; the whole log if the replica has not answered
}

// ReplicaBacklogs returns, on the serving leader, how many bytes remain to be sent to each other replica. The figure
// stays accurate under retention and compaction.
func (p *Partition) ReplicaBacklogs() ([]ReplicaBacklog, error) {
	if _, err := p.serving(); err != nil {
		return nil, err
	}
	voters, learners := p.members()
	var out []ReplicaBacklog
	for _, r := range slices.Concat(voters, learners) {
		if r == p.o.Self {
			continue
		}
		bytes, err := p.log.SizeFrom(p.matchIndex(r) + 1)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrStorage, err)
		}
		out = append(out, ReplicaBacklog{r, bytes})
	}
	return out, nil
}

// matchIndex returns the index up to which another replica's log is known to match this one.
func (p *Partition) matchIndex(r Replica) (match uint64) {
	if p.o.ReplicaLag != nil {
		_, match, _ = p.replicaLag(r)
	}
	return match
}

// SizeFrom returns the size in bytes of this replica's entries from index on.
func (p *Partition) SizeFrom(index uint64) (int64, error) { return p.log.SizeFrom(index) }

// Raft returns the Raft instance, for membership changes and elections. It is nil while the replica sleeps. Do not keep
// it: a restart of the group replaces it. Use only TransferLeadership to transfer the leadership.
func (p *Partition) Raft() *raft.Raft {
	if g := p.group.Load(); g != nil {
		return g.raft
	}
	return nil
}

func (p *Partition) currentTerm() uint64 {
	if r := p.Raft(); r != nil {
		return r.CurrentTerm()
	}
	return p.sleep.point.Load().Term
}

// Configuration returns the latest Raft configuration, whether the replica runs or sleeps.
func (p *Partition) Configuration() raft.Configuration {
	if p.mem != nil {
		return UnwrittenPoint([]Replica{p.o.Self}).configuration()
	}
	if r := p.Raft(); r != nil {
		return r.GetConfiguration().Configuration()
	}
	return p.sleep.point.Load().configuration()
}

// Voters returns the voters of the latest configuration.
func (p *Partition) Voters() []Replica {
	voters, _ := p.members()
	return voters
}

// members returns the members of the latest configuration.
func (p *Partition) members() (voters, learners []Replica) {
	if p.mem != nil {
		return []Replica{p.o.Self}, nil
	}
	r := p.Raft()
	if r == nil {
		return slices.Clone(p.sleep.point.Load().Voters), nil
	}
	return split(r.GetConfiguration().Configuration())
}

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

// InSync returns the leader and the voters whose lag is within replica.lag.time.max.ms. Call it only on the leader.
func (p *Partition) InSync() []Replica {
	voters, _ := p.members()
	return p.inSyncVoters(voters)
}

func (p *Partition) inSyncVoters(voters []Replica) []Replica {
	var in []Replica
	for _, v := range voters {
		if v == p.o.Self || p.o.ReplicaLag == nil {
			in = append(in, v)
			continue
		}
		if lag, _, ok := p.replicaLag(v); ok && lag <= p.o.ReplicaLagMax {
			in = append(in, v)
		}
	}
	return in
}

// inSyncCache saves each append from checking every follower.
type inSyncCache struct {
	mu    sync.Mutex
	at    time.Time
	count int
}

const inSyncFor = 50 * time.Millisecond

func (p *Partition) inSyncCount() int {
	c := &p.inSync
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if !c.at.IsZero() && now.Sub(c.at) <= inSyncFor {
		return c.count
	}
	voters, _ := p.members()
	c.count, c.at = len(p.inSyncVoters(voters)), time.Time{}
	if c.count == len(voters) { // only a complete ISR is cached
		c.at = now
	}
	return c.count
}

// replicasWith counts the voters that have the entry, including this replica.
func (p *Partition) replicasWith(index uint64) int {
	voters, _ := p.members()
	n := 0
	for _, v := range voters {
		if v == p.o.Self || p.o.ReplicaLag == nil {
			n++
			continue
		}
		if _, match, ok := p.replicaLag(v); ok && match >= index {
			n++
		}
	}
	return n
}

// Config returns the topic's current settings.
func (p *Partition) Config() config.Topic { return p.o.Config() }
