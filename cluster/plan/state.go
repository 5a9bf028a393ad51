package plan

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/capacity"
)

// state is a plan under construction. Brokers and partitions are identified by their index in the sorted lists.
type state struct {
	Options
	brokers []broker
	parts   []part
	open    []int // the brokers that are alive and not leaving
	racks   int
	pending []int // partitions with an unplaced replica, once per replica
	share   int   // the number of partitions that each available broker should lead, rounded up
	topics  []*spread
	changes int // number of moves so far

	lackedRoom bool // a move was considered, but did not fit on its target's disk
}

type broker struct {
	Broker
	registered bool
	rack       int  // -1: not known
	open       bool // alive and not leaving
	load       int  // number of replicas, including fixed ones
	sole       int  // number of partitions that only this broker can lead
	bytes      int64
	held       []int // the broker's movable partitions, sorted by bytes
	// moved lists the partitions that this plan has moved to the broker. Moving them again costs nothing.
	moved   []int
	changes int // number of moves so far of partitions that the broker has or had

	share    capacity.Share
	incoming int64 // the bytes that the plan copies to the broker
	// rateScale lowers the traffic of a broker with more than the mean share to what is compared with the mean.
	rateScale float64
}

type part struct {
	Partition
	origin []int // the original brokers
	home   []int // the same, or the result of the last search of evenTraffic
	now    []int // the planned brokers, preferred leader first; -1 for an unplaced replica
	cap    int   // maximum replicas per rack
	sole   bool  // only one available broker has a replica
	why    []Reason
	// spread is the distribution of the partition's topic over the brokers, or nil if it is the only partition.
	spread *spread
}

func newState(brokers []Broker, partitions []Partition, o Options) *state {
	s := &state{Options: o}
	at := map[int32]int{}
	racks := map[string]int{}
	sorted := slices.SortedFunc(slices.Values(brokers), func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	for _, b := range sorted {
		if _, ok := racks[b.Rack]; !ok {
			racks[b.Rack] = len(racks)
		}
		at[b.ID] = len(s.brokers)
		s.brokers = append(s.brokers, broker{Broker: b, registered: true, rack: racks[b.Rack], open: b.Alive && !b.Leaving})
	}
	s.racks = len(racks)
	for i := range s.brokers {
		if s.brokers[i].open {
			s.open = append(s.open, i)
		}
	}
	s.parts = make([]part, len(partitions))
	for i, p := range partitions {
		s.parts[i].Partition = p
	}
	slices.SortFunc(s.parts, func(a, b part) int { return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID)) })
	for i := range s.parts {
		p := &s.parts[i]
		for _, id := range p.Partition.Replicas {
			b, ok := at[id]
			if !ok {
				b = len(s.brokers)
				at[id] = b
				s.brokers = append(s.brokers, broker{ID: id, rack: -1})
			}
			p.home = append(p.home, b)
			s.brokers[b].load++
			s.brokers[b].bytes += p.Bytes
			if s.brokers[b].open && !p.Fixed {
				s.brokers[b].held = append(s.brokers[b].held, i)
			}
		}
		p.origin, p.now = p.home, slices.Clone(p.home)
	}
	for i := range s.brokers {
		slices.SortFunc(s.brokers[i].held, s.byBytes)
	}
	s.findShares()
	s.findTopics()
	return s
}

// byBytes orders partitions by size, and then by index.
func (s *state) byBytes(a, b int) int {
	return cmp.Or(cmp.Compare(s.parts[a].Bytes, s.parts[b].Bytes), cmp.Compare(a, b))
}

// inRack counts the replicas of a partition in a rack.
func (s *state) inRack(p *part, rack int) (n int) {
	for _, b := range p.now {
		if b >= 0 && s.brokers[b].rack == rack {
			n++
		}
	}
	return n
}

// capOf returns the lowest limit of replicas per rack at which all replicas of a partition fit. The argument room is
// the number of available brokers in each rack. The result is cached by replication factor, unless a replica must stay
// on an unavailable broker.
func (s *state) capOf(p *part, room []int, cache map[int]int) int {
	var stay []int
	factor := len(p.now)
	for _, b := range p.now {
		switch {
		case b < 0 || s.brokers[b].open:
		case s.brokers[b].rack < 0:
			factor-- // the broker's rack is unknown
		default:
			stay = append(stay, s.brokers[b].rack)
		}
	}
	if c, ok := cache[factor]; ok && len(stay) == 0 {
		return c
	}
	for c := 1; ; c++ {
		sum := 0
		for rack, n := range room {
			for _, r := range stay {
				if r == rack {
					n++
				}
			}
			sum += min(c, n)
		}
		if sum >= factor || c >= factor {
			if len(stay) == 0 {
				cache[factor] = c
			}
			return c
		}
	}
}

// may reports whether a replica of a partition may go from one broker to another.
func (s *state) may(i, from, to int) bool {
	p := &s.parts[i]
	if slices.Contains(p.now, to) {
		return false
	}
	rack := s.brokers[to].rack
	keepsRacks := (from >= 0 && s.brokers[from].rack == rack) || s.inRack(p, rack) < p.cap
	return keepsRacks && s.fits(p, to)
}

// move moves a partition's replica between brokers. A broker index of -1 stands for a replica that is not placed.
func (s *state) move(i, from, to int, why Reason) {
	p := &s.parts[i]
	p.now[slices.Index(p.now, from)] = to
	s.changes++
	if !slices.Contains(p.why, why) {
		p.why = append(p.why, why)
	}
	for _, b := range p.now {
		if b >= 0 {
			s.brokers[b].changes++
		}
	}
	if from >= 0 {
		b := &s.brokers[from]
		b.changes++
		b.load--
		b.bytes -= p.Bytes
		if !slices.Contains(p.origin, from) {
			b.incoming -= p.Bytes
		}
		b.held, b.moved = s.without(b.held, i), s.without(b.moved, i)
		if p.sole {
			b.sole--
		}
		if p.spread != nil {
			p.spread.replicas[from]--
		}
	}
	if to >= 0 {
		b := &s.brokers[to]
		b.load++
		b.bytes += p.Bytes
		if !slices.Contains(p.origin, to) {
			b.incoming += p.Bytes
		}
		b.held = s.with(b.held, i)
		if !slices.Contains(p.home, to) {
			b.moved = s.with(b.moved, i)
		}
		if p.sole {
			b.sole++
		}
		if p.spread != nil {
			p.spread.replicas[to]++
		}
	}
}

func (s *state) with(list []int, i int) []int {
	at, found := slices.BinarySearchFunc(list, i, s.byBytes)
	if found {
		return list
	}
	return slices.Insert(list, at, i)
}

func (s *state) without(list []int, i int) []int {
	at, found := slices.BinarySearchFunc(list, i, s.byBytes)
	switch {
	case !found:
		return list
	case at < len(list)/2: // move the shorter side
		copy(list[1:], list[:at])
		return list[1:]
	}
	return slices.Delete(list, at, at+1)
}

// nearest returns the partition in list whose size is closest to the argument size, among those that the function ok
// accepts. It returns -1 unless the difference is less than the argument within. The list must be sorted by bytes.
func (s *state) nearest(list []int, size, within int64, ok func(i int) bool) int {
	up, _ := slices.BinarySearchFunc(list, size, func(i int, size int64) int { return cmp.Compare(s.parts[i].Bytes, size) })
	down := up - 1
	for up < len(list) || down >= 0 {
		above, below := int64(math.MaxInt64), int64(math.MaxInt64)
		if up < len(list) {
			above = s.parts[list[up]].Bytes - size
		}
		if down >= 0 {
			below = size - s.parts[list[down]].Bytes
		}
		if min(above, below) >= within {
			return -1
		}
		var i int
		if below <= above { // prefer the smaller one on a tie
			i, down = list[down], down-1
		} else {
			i, up = list[up], up+1
		}
		if ok(i) {
			return i
		}
	}
	return -1
}

// byLoad returns the available brokers twice: by the descending cost of their last replica, and of one more replica.
// The best giver is thus the first of its list, and the best taker is the last of its list.
func (s *state) byLoad() (givers, takers []int) {
	sorted := func(extra int) []int {
		return slices.SortedFunc(slices.Values(s.open), func(a, b int) int {
			return cmp.Or(cmp.Compare(s.ofAll(b, extra), s.ofAll(a, extra)), cmp.Compare(a, b))
		})
	}
	return sorted(-1), sorted(0)
}

// openBytes returns the bytes on all available brokers.
func (s *state) openBytes() (total int64) {
	for _, b := range s.open {
		total += s.brokers[b].bytes
	}
	return total
}

// surplus returns by how many bytes a broker exceeds its share of the total, and the allowed deviation from that share.
func (s *state) surplus(b int, total int64) (over, slack int64) {
	fair := s.brokers[b].share.Part(total)
	return s.brokers[b].bytes - fair, max(int64(s.Tolerance*float64(fair)), s.SlackBytes)
}
