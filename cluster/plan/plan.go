// Package plan computes the replica moves that balance a cluster (docs/design/reassignment.md). It uses no clock,
// randomness or I/O, so the same input gives the same plan.
package plan

import (
	"cmp"
	"slices"

	"github.com/balsa-broker/balsa/internal/capacity"
)

// Broker is a registered broker. Alive is false if the broker is down or drained. Nothing is moved to or from such a
// broker, because it may return. A leaving broker is emptied even if it is down, provided that other brokers can take
// its replicas.
type Broker struct {
	ID      int32
	Rack    string // the empty name counts as a rack too
	Alive   bool
	Leaving bool
	Disk    capacity.Disk // as it will be after the moves in progress
}

// Partition lists the distinct brokers of a partition's replicas, preferred leader first, as they will be after any
// reassignment in progress. An unregistered broker counts as down.
type Partition struct {
	Topic    string
	ID       int32
	Replicas []int32
	Bytes    int64 // the size of one replica
	Fixed    bool  // counted, but never moved
	// Written and Read are the bytes per second that clients write and read.
	Written, Read int64
}

// Options of a plan. The zero value means the defaults.
type Options struct {
	// A broker's bytes may differ from the mean by the fraction Tolerance (default 0.2) or by SlackBytes (default 1
	// GiB), whichever is more.
	Tolerance  float64
	SlackBytes int64
	// Measured says that the traffic of the partitions is known. It may then exceed the mean by Tolerance.
	Measured bool
}

// Reason says why a partition moves. There may be several.
type Reason string

const (
	Leaving  Reason = "leaving"  // a broker is being emptied
	Racks    Reason = "racks"    // replicas shared a rack unnecessarily
	Replicas Reason = "replicas" // replica counts were imbalanced
	Topics   Reason = "topics"   // a topic was imbalanced
	Bytes    Reason = "bytes"    // bytes were imbalanced
	Leaders  Reason = "leaders"  // preferred leaders were imbalanced; usually only the order changes
	Traffic  Reason = "traffic"  // a broker was busier than the others
)

// Move gives a partition a new replica set, preferred leader first. Added lists the brokers that must copy the
// partition, and Bytes is the total that they copy. Both are empty if only the order changes.
type Move struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	From      []int32  `json:"from"`
	To        []int32  `json:"to"`
	Added     []int32  `json:"added,omitempty"`
	Bytes     int64    `json:"bytes"`
	Reasons   []Reason `json:"reasons"`
}

// Load is what a broker holds. Leaders counts the partitions for which the broker is the preferred leader.
type Load struct {
	Broker   int32  `json:"broker"`
	Replicas int    `json:"replicas"`
	Leaders  int    `json:"leaders"`
	Bytes    int64  `json:"bytes"`
	Traffic  *Rates `json:"traffic"` // nil if it is unknown
	// Down is for the caller to set. Make does not distinguish a broker that is down from one that is drained.
	Down bool `json:"down,omitempty"`
}

// Rates is the traffic of a broker in bytes per second, once the preferred replicas lead.
type Rates struct {
	Clients int64 `json:"client_bytes_per_second"`  // written to and read from the partitions that it leads
	Writes  int64 `json:"written_bytes_per_second"` // written to all its replicas
}

// Add counts a replica of a partition.
func (l *Load) Add(p *Partition, leads bool) {
	l.Replicas++
	l.Bytes += p.Bytes
	if leads {
		l.Leaders++
	}
	if l.Traffic == nil {
		return
	}
	l.Traffic.Writes += p.Written
	if leads {
		l.Traffic.Clients += p.Written + p.Read
	}
}

// Plan holds the moves, sorted by topic and partition, and the load of each registered broker before and after them.
type Plan struct {
	Moves  []Move  `json:"moves"`
	Before []Load  `json:"before"`
	After  []Load  `json:"after"`
	Busy   []int32 `json:"-"` // the brokers whose traffic still exceeds the tolerance after the moves
	// Cramped lists the brokers that would get more replicas if their disks had room.
	Cramped []int32 `json:"-"`
}

// Make computes a plan in seven steps, each of which preserves the results of the earlier steps.
//
//  1. Empty the leaving brokers, and spread each partition's replicas over racks as evenly as possible.
//  2. Balance the replica counts of each topic to within one, as far as replication factors and racks allow.
//  3. Balance the total replica counts in the same way.
//  4. Move partitions so that no broker is the only possible leader of more than its fair share of them.
//  5. Bring the bytes within the tolerance, as far as whole replicas allow.
//  6. Balance the preferred leaders of each topic and then their totals, by reordering replicas, which copies nothing.
//  7. Bring the traffic within the tolerance, by letting busy partitions trade places with quiet ones.
//
// Disks of different sizes get replicas and bytes in proportion to their sizes. No move exceeds the room on a disk,
// unless it empties a leaving broker and no broker has room. Replicas that leave a disk make no room in the same plan,
// because they may be deleted last.
//
// Replication factors never change. Planning again on the result gives no moves, except into room that was freed.
func Make(brokers []Broker, partitions []Partition, o Options) Plan {
	o.Tolerance = cmp.Or(o.Tolerance, 0.2)
	o.SlackBytes = cmp.Or(o.SlackBytes, 1<<30)
	s := newState(brokers, partitions, o)
	p := Plan{Before: s.loads()}
	s.release()
	s.place()
	s.countSole()
	s.evenCounts()
	p.Moves, p.After, p.Cramped = s.moves(), s.loads(), s.cramped()
	if !o.Measured {
		return p
	}
	p.Busy = s.newTrafficState().tooBusy()
	if s.evenTraffic(len(p.Moves) > 0) {
		p.Moves, p.After, p.Busy = s.moves(), s.loads(), s.newTrafficState().tooBusy()
	}
	return p
}

// evenCounts takes the steps 2 to 6.
func (s *state) evenCounts() {
	for before := -1; before != s.changes; { // a later step can make another move of an earlier step possible
		before = s.changes
		s.evenTopics()
		s.evenReplicas()
		s.evenSole()
		s.evenBytes()
	}
	s.evenLeaders()
}

// moves returns the partitions whose replica set has changed.
func (s *state) moves() []Move {
	moves := []Move{}
	for i := range s.parts {
		p := &s.parts[i]
		if slices.Equal(p.now, p.origin) {
			continue
		}
		m := Move{Topic: p.Topic, Partition: p.ID, From: s.ids(p.origin), To: s.ids(p.now)}
		for _, b := range p.now {
			if !slices.Contains(p.origin, b) {
				m.Added = append(m.Added, s.brokers[b].ID)
				m.Bytes += p.Bytes
			}
		}
		for _, r := range []Reason{Leaving, Racks, Replicas, Leaders, Topics, Bytes, Traffic} {
			if slices.Contains(p.why, r) && (len(m.Added) > 0 || r == Traffic) {
				m.Reasons = append(m.Reasons, r)
			}
		}
		if m.Reasons == nil {
			m.Reasons = []Reason{Leaders}
		}
		moves = append(moves, m)
	}
	return moves
}

func (s *state) ids(brokers []int) []int32 {
	ids := make([]int32, len(brokers))
	for i, b := range brokers {
		ids[i] = s.brokers[b].ID
	}
	return ids
}

func (s *state) loads() []Load {
	loads := make([]Load, 0, len(s.brokers))
	for i := range s.brokers {
		if b := &s.brokers[i]; b.registered { // These come first.
			loads = append(loads, Load{Broker: b.ID})
			if s.Measured {
				loads[i].Traffic = &Rates{}
			}
		}
	}
	for i := range s.parts {
		for position, b := range s.parts[i].now {
			if s.brokers[b].registered {
				loads[b].Add(&s.parts[i].Partition, position == 0)
			}
		}
	}
	return loads
}
