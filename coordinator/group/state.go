// Package group is the group coordinator: consumer groups of both protocols and their committed offsets, and the members of
// share groups, as a state machine that rides on the partitions of __consumer_offsets.
package group

import (
	"maps"
	"slices"
)

// Partition of a topic, by name: the way in which __consumer_offsets names it.
type Partition struct {
	Topic string
	ID    int32
}

// Offset that a group committed. Immutable.
type Offset struct {
	Offset      int64
	LeaderEpoch int32 // -1: not given
	Metadata    string
	CommitTime  int64    // ms, of the leader that wrote it
	ExpireTime  int64    // ms, of commits that brought their own retention; -1: none
	TopicID     [16]byte // zero: not known; the record is of before topic ids
	// At is the offset of its record in the log. A transaction's offsets, which count from its marker on, do not replace
	// an offset whose record is younger than theirs.
	At int64
}

// Classic is what the log says about a group of the classic protocol (GroupMetadataValue). Immutable: a later record
// replaces it whole, and whoever got it by View may keep it.
type Classic struct {
	ProtocolType string // "" of a group that was never joined
	Generation   int32
	Protocol     string // "" for null: an empty group
	Leader       string // likewise, and of a group that was one of KIP-848 until now
	StateTime    int64  // ms, when the group came into its state; -1: not known
	Members      []ClassicMember
}

// ClassicMember of a generation that was synced.
type ClassicMember struct {
	ID                     string
	InstanceID             *string
	ClientID, ClientHost   string
	RebalanceTimeoutMillis int32
	SessionTimeoutMillis   int32
	Subscription           []byte // metadata under the protocol that was chosen
	Assignment             []byte
}

// Group is what the log says about one group: a group exists while it has any part.
type Group struct {
	ID      string
	Offsets map[Partition]Offset
	// Pending are the offsets of open transactions by producer id: they count once the transaction is committed.
	Pending  map[int64]map[Partition]Offset
	Classic  *Classic       // nil: never joined by the classic protocol, or of the other one
	Consumer *ConsumerGroup // the KIP-848 part; nil: none
	Share    *ShareGroup    // a share group has no other part
}

func (g *Group) gone() bool {
	return len(g.Offsets) == 0 && len(g.Pending) == 0 && g.Classic == nil && g.Consumer == nil && g.Share == nil
}

// State is the replicated state of one partition of __consumer_offsets: a pure function of the partition's committed
// records and markers. Calls are made under the shard's lock; what Group hands out is read under it only, but for
// values that are documented to be immutable.
type State struct {
	groups map[string]*Group
	open   map[int64]map[string]struct{} // groups in which a producer's transaction has pending offsets
	// ignored counts records that could not be understood: of later versions, or of other tenants.
	ignored uint64
}

// NewState is the state of an empty partition.
func NewState() *State {
	return &State{groups: map[string]*Group{}, open: map[int64]map[string]struct{}{}}
}

// Group by id; nil when the log knows nothing of it.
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

// edit gives the group for a change, and makes it when it is not there.
func (s *State) edit(id string) *Group {
	g := s.groups[id]
	if g == nil {
		g = &Group{ID: id}
		s.groups[id] = g
	}
	return g
}

// trim forgets a group that has nothing any more.
func (s *State) trim(id string) {
	if g := s.groups[id]; g != nil && g.gone() {
		delete(s.groups, id)
	}
}

func (s *State) replayOffset(key recordKey, value []byte, at Position) error {
	p := Partition{Topic: key.topic, ID: key.partition}
	if value == nil { // forgotten, and by the transactions that are under way too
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

// dropPending forgets one offset of a transaction.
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

// EndTxn applies a marker: the offsets of the producer's transaction count, or are forgotten.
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

// sortedPartitions of a group's offsets.
func sortedPartitions[V any](m map[Partition]V) []Partition {
	return slices.SortedFunc(maps.Keys(m), func(a, b Partition) int {
		if a.Topic != b.Topic {
			if a.Topic < b.Topic {
				return -1
			}
			return 1
		}
		return int(a.ID) - int(b.ID)
	})
}
