// Package group is the group coordinator. It manages classic and KIP-848 consumer groups, streams groups, their
// committed offsets and the members of share groups, as a state machine on the partitions of __consumer_offsets.
package group

import (
	"cmp"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/service/coordinator"
)

// Partition identifies a partition by topic name, as the records of __consumer_offsets do.
type Partition struct {
	Topic string
	ID    int32
}

// Offset is a committed offset. It is immutable.
type Offset struct {
	Offset      int64
	LeaderEpoch int32 // -1: not given
	Metadata    string
	CommitTime  int64    // Unix ms, by the coordinator's clock
	ExpireTime  int64    // Unix ms if the commit set its own retention, or -1
	TopicID     [16]byte // zero in records that predate topic IDs
	Mirrored    bool     // a mirror copied it from its source; see CommitMirrored
	// At is the log offset of the commit's record. When a transaction commits, its pending offset replaces the
	// committed offset only if its At is higher.
	At int64
}

// Classic is the logged state of a classic group (GroupMetadataValue). It is immutable, so it may be kept after View
// returns.
type Classic struct {
	ProtocolType string // empty if no member ever joined
	Generation   int32
	Protocol     string // empty for an empty group
	Leader       string // empty for an empty or just downgraded group
	StateTime    int64  // Unix ms of the last state change, or -1
	Members      []ClassicMember
}

// ClassicMember is a member of a completed generation.
type ClassicMember struct {
	ID                     string
	InstanceID             *string
	ClientID, ClientHost   string
	RebalanceTimeoutMillis int32
	SessionTimeoutMillis   int32
	Subscription           []byte // metadata for the chosen protocol
	Assignment             []byte
}

// Group is the logged state of one group. The group exists while any of its parts does.
type Group struct {
	ID      string
	Offsets map[Partition]Offset
	// Pending holds the offsets of open transactions by producer id. They take effect when the transaction commits.
	Pending  map[int64]map[Partition]Offset
	Classic  *Classic       // nil unless it is a classic group
	Consumer *ConsumerGroup // nil unless it is a KIP-848 group or a streams group
	Share    *ShareGroup    // a share group has no other part
}

func (g *Group) empty() bool {
	return len(g.Offsets) == 0 && len(g.Pending) == 0 && g.Classic == nil && g.Consumer == nil && g.Share == nil
}

// isStreams reports whether g, which may be nil, is a streams group.
func (g *Group) isStreams() bool { return g != nil && g.Consumer != nil && g.Consumer.Streams != nil }

// State is the replicated state of one partition of __consumer_offsets. It is a pure function of the partition's
// committed records and markers. The shard's lock must be held to call its methods or to read a Group, except for the
// values that are documented as immutable.
type State struct {
	groups map[string]*Group
	open   map[int64]map[string]struct{} // groups in which a producer's transaction has pending offsets
	teams  coordinator.TeamCounts
	// ignored counts the records that could not be decoded, such as those of later versions.
	ignored uint64
}

// NewState is the state of an empty partition.
func NewState() *State {
	return &State{groups: map[string]*Group{}, open: map[int64]map[string]struct{}{}}
}

// Group returns the group with the given id, or nil.
func (s *State) Group(id string) *Group { return s.groups[id] }

// Groups calls f with every group, in no order.
func (s *State) Groups(f func(*Group)) {
	for _, g := range s.groups {
		f(g)
	}
}

// Len is the number of groups.
func (s *State) Len() int { return len(s.groups) }

// Replay applies one committed record. A record that cannot be understood changes nothing.
func (s *State) Replay(r Record, at Position) {
	if err := s.replay(r, at); err != nil {
		s.ignored++
	}
}

func (s *State) replay(r Record, at Position) error {
	key, err := decodeKey(r.Key)
	if err != nil {
		return err
	}
	switch key.kind {
	case kindOffset:
		return s.replayOffset(key, r.Value, at)
	case kindGroup:
		return s.replayClassic(key, r.Value)
	case kindShare, kindShareMember, kindShareTopic:
		return s.replayShare(key, r.Value)
	default:
		return s.replayConsumer(key, r)
	}
}

// edit returns a group for modification, creating it if needed.
func (s *State) edit(id string) *Group {
	g := s.groups[id]
	if g == nil {
		g = &Group{ID: id}
		s.groups[id] = g
		s.teams.Add(id, +1)
	}
	return g
}

// trim removes a group that has no state left.
func (s *State) trim(id string) {
	if g := s.groups[id]; g != nil && g.empty() {
		delete(s.groups, id)
		s.teams.Add(id, -1)
	}
}

func (s *State) replayOffset(key recordKey, value []byte, at Position) error {
	p := Partition{Topic: key.topic, ID: key.partition}
	if value == nil { // a tombstone also deletes pending transactional offsets
		if g := s.groups[key.group]; g != nil {
			delete(g.Offsets, p)
			for producer := range g.Pending {
				s.dropPending(g, producer, p)
			}
			s.trim(key.group)
		}
		return nil
	}
	o, err := decodeOffset(value)
	if err != nil {
		return err
	}
	o.At = at.Offset
	g := s.edit(key.group)
	if at.ProducerID < 0 {
		if g.Offsets == nil {
			g.Offsets = map[Partition]Offset{}
		}
		g.Offsets[p] = o
		return nil
	}
	if g.Pending == nil {
		g.Pending = map[int64]map[Partition]Offset{}
	}
	if g.Pending[at.ProducerID] == nil {
		g.Pending[at.ProducerID] = map[Partition]Offset{}
	}
	g.Pending[at.ProducerID][p] = o
	if s.open[at.ProducerID] == nil {
		s.open[at.ProducerID] = map[string]struct{}{}
	}
	s.open[at.ProducerID][key.group] = struct{}{}
	return nil
}

// dropPending deletes one pending offset of a transaction.
func (s *State) dropPending(g *Group, producer int64, p Partition) {
	m := g.Pending[producer]
	delete(m, p)
	if len(m) > 0 {
		return
	}
	delete(g.Pending, producer)
	delete(s.open[producer], g.ID)
	if len(s.open[producer]) == 0 {
		delete(s.open, producer)
	}
}

func (s *State) replayClassic(key recordKey, value []byte) error {
	if value == nil {
		if g := s.groups[key.group]; g != nil {
			g.Classic = nil
			s.trim(key.group)
		}
		return nil
	}
	c, err := decodeClassic(value)
	if err != nil {
		return err
	}
	s.edit(key.group).Classic = c
	return nil
}

// EndTxn applies a transaction marker: it commits or discards the producer's pending offsets.
func (s *State) EndTxn(producerID int64, _ int16, commit bool) {
	for id := range s.open[producerID] {
		g := s.groups[id]
		if commit {
			if g.Offsets == nil {
				g.Offsets = map[Partition]Offset{}
			}
			for p, o := range g.Pending[producerID] {
				if have, ok := g.Offsets[p]; !ok || have.At < o.At {
					g.Offsets[p] = o
				}
			}
		}
		delete(g.Pending, producerID)
		s.trim(id)
	}
	delete(s.open, producerID)
}

// sortedPartitions returns the keys of m, sorted by topic and partition.
func sortedPartitions[V any](m map[Partition]V) []Partition {
	return slices.SortedFunc(maps.Keys(m), func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
	})
}
