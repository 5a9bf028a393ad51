package plan

import (
	"math"
	"slices"
)

// pairs is what evenReplicas remembers about pairs of brokers, so that a move need not visit all replicas of a broker.
type pairs struct {
	stuck   map[[2]int]bool    // the pairs between which nothing can move
	movable []map[int]*movable // by the giving broker and then the taking broker; filled on first use
}

// movable holds the subsets of broker.moved and broker.held that may go to one other broker.
type movable struct{ moved, held []int }

func (s *state) newPairs() *pairs {
	return &pairs{stuck: map[[2]int]bool{}, movable: make([]map[int]*movable, len(s.brokers))}
}

// movable returns the partitions that may go from one broker to another.
func (s *state) movable(known *pairs, from, to int) *movable {
	if m := known.movable[from][to]; m != nil {
		return m
	}
	filter := func(list []int) []int {
		return slices.DeleteFunc(slices.Clone(list), func(i int) bool { return !s.mayShift(i, from, to) })
	}
	m := &movable{filter(s.brokers[from].moved), filter(s.brokers[from].held)}
	if known.movable[from] == nil {
		known.movable[from] = map[int]*movable{}
	}
	known.movable[from][to] = m
	return m
}

// updateMovable corrects the lists of a broker after a replica of partition i has moved.
func (s *state) updateMovable(known *pairs, i, from int) {
	p := &s.parts[i]
	set := func(list []int, member bool) []int {
		if member {
			return s.with(list, i)
		}
		return s.without(list, i)
	}
	for to, m := range known.movable[from] {
		may := slices.Contains(p.now, from) && s.mayShift(i, from, to)
		m.held = set(m.held, may)
		m.moved = set(m.moved, may && !slices.Contains(p.home, from))
	}
}

// nearestMovable is like nearest for a list of a movable. It drops the partitions that would unbalance their topic
// or no longer fit, because other partitions have moved since the list was made.
func (s *state) nearestMovable(list *[]int, from, to int, size int64, ok func(i int) bool) int {
	for {
		i := s.nearest(*list, size, math.MaxInt64, ok)
		if i < 0 || (s.unevenness(i, from, to) <= 0 && s.fits(&s.parts[i], to)) {
			return i
		}
		*list = s.without(*list, i)
	}
}
