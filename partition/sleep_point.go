package partition

import (
	"encoding/binary"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// SleepPoint is the position at which a partition fell asleep. The leader of Term has stopped for good, and its log
// ends at Index, which is committed (rule L1). A SleepPoint is immutable.
type SleepPoint struct {
	Term, Index uint64
	Leader      int32     // the broker of the last leader
	Voters      []Replica // the whole configuration; a group with learners does not sleep
	InSync      VoterSet  // the voters that are known to have the whole log
}

// VoterSet is a set of positions in SleepPoint.Voters.
type VoterSet uint64

// maxSleepVoters is the capacity of a VoterSet. A larger group does not sleep.
const maxSleepVoters = 64

// Has reports whether the set contains position i.
func (s VoterSet) Has(i int) bool { return i >= 0 && s&(1<<i) != 0 }

// UnwrittenEpoch is the leader epoch of a partition that was never written. It is the term of the initial
// configuration, in which no leader is ever elected.
const UnwrittenEpoch = 1

// UnwrittenPoint returns the point at which a new partition sleeps: after its initial configuration. It returns nil if
// such a group cannot sleep.
func UnwrittenPoint(voters []Replica) *SleepPoint {
	if len(voters) == 0 || len(voters) > maxSleepVoters {
		return nil
	}
	all := ^VoterSet(0) >> (maxSleepVoters - len(voters))
	return &SleepPoint{Term: UnwrittenEpoch, Index: 1, Leader: voters[0].Node, Voters: voters, InSync: all}
}

// IsInSync reports whether r is a voter that has the whole log.
func (s *SleepPoint) IsInSync(r Replica) bool { return s.InSync.Has(slices.Index(s.Voters, r)) }

func (s *SleepPoint) configuration() raft.Configuration { return configurationOf(s.Voters) }

// encodeVoters returns the log entry of a configuration without learners.
func encodeVoters(voters []Replica) []byte { return raft.EncodeConfiguration(configurationOf(voters)) }

func configurationOf(voters []Replica) (c raft.Configuration) {
	for _, r := range voters {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: r.ServerID(), Address: raft.ServerAddress(r.String()),
		})
	}
	return c
}

// Append appends the point to b. All fields are unsigned varints:
//
//	term | index | leader's node | in-sync set | number of voters | for each voter: node | replica ID
func (s *SleepPoint) Append(b []byte) []byte {
	for _, v := range [...]uint64{s.Term, s.Index, uint64(uint32(s.Leader)), uint64(s.InSync), uint64(len(s.Voters))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, r := range s.Voters {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(uint32(r.Node))), r.ID)
	}
	return b
}

// ReadSleepPoint is the inverse of SleepPoint.Append. If the data is malformed, it returns nil and sets r.Bad.
func ReadSleepPoint(r *binfields.Reader) *SleepPoint {
	s := &SleepPoint{Term: r.Uvarint(), Index: r.Uvarint(), Leader: int32(r.Uvarint()), InSync: VoterSet(r.Uvarint())}
	n := r.Uvarint()
	if n == 0 || n > maxSleepVoters {
		r.Fail()
		return nil
	}
	s.Voters = make([]Replica, n)
	for i := range s.Voters {
		s.Voters[i] = Replica{Node: int32(r.Uvarint()), ID: r.Uvarint()}
	}
	if r.Bad {
		return nil
	}
	return s
}

// keyAsleep is the key under which a replica saves its last SleepPoint in its vote state. The value is a version byte
// and the point. It is never deleted: the log cannot change without a new term, and a new term makes it obsolete.
// Only MarkUnclean cuts it to the version byte.
const (
	keyAsleep     = "Asleep"
	asleepVersion = 1
)

// SavedSleepPoint returns the point at which the replica with this vote state sleeps. It returns nil if the replica
// has never slept, or has entered a later term since.
func SavedSleepPoint(votes raft.StableStore) *SleepPoint {
	b, err := votes.Get([]byte(keyAsleep))
	if err != nil || len(b) == 0 || b[0] != asleepVersion {
		return nil
	}
	at := ReadSleepPoint(&binfields.Reader{Rest: b[1:]})
	term, err := votes.GetUint64([]byte(keyCurrentTerm))
	if at == nil || err != nil || term != at.Term {
		return nil
	}
	return at
}
