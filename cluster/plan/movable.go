package plan

import (
	"cmp"
	"math"
	"slices"
)

// pairs is what evenReplicas remembers about pairs of brokers, so that a move need not visit all replicas of a broker.
type pairs struct {
	stuck   map[[2]int]bool    // the pairs between which nothing can move
	movable []map[int]*movable // by the giving broker and then the taking broker; filled on first use
}

// movable holds the subsets of broker.moved and broker.held that may go to one other broker.
type movable struct{ moved, held byTopic }

// byTopic has one list of partitions for each large topic, and one under the key nil for all other topics. The lists
// are sorted by bytes.
type byTopic map[*spread][]int

func (s *state) newPairs() *pairs {
	return &pairs{stuck: map[[2]int]bool{}, movable: make([]map[int]*movable, len(s.brokers))}
}

// movable returns the partitions that may go from one broker to another.
func (s *state) movable(known *pairs, from, to int) *movable {
	if m := known.movable[from][to]; m != nil {
		return m
	}
	filter := func(list []int) byTopic {
		lists := byTopic{}
		for _, i := range list {
			if s.may(i, from, to) {
				lists[s.parts[i].spread] = append(lists[s.parts[i].spread], i)
			}
		}
		return lists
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
	set := func(lists byTopic, member bool) {
		if member {
			lists[p.spread] = s.with(lists[p.spread], i)
		} else if list, ok := lists[p.spread]; ok {
			lists[p.spread] = s.without(list, i)
		}
	}
	for to, m := range known.movable[from] {
		may := slices.Contains(p.now, from) && s.may(i, from, to)
		set(m.held, may)
		set(m.moved, may && !slices.Contains(p.home, from))
	}
}

// nearestOf is like nearest for the union of the lists whose topics the function topic accepts.
func (s *state) nearestOf(lists byTopic, size int64, topic func(*spread) bool, ok func(i int) bool) int {
	// The function rank gives the order in which nearest visits a list.
	rank := func(i int) (distance int64, position int) {
		if bytes := s.parts[i].Bytes; bytes >= size {
			return bytes - size, i
		}
		return size - s.parts[i].Bytes, -1 - i
	}
	best := -1
	for t, list := range lists {
		if !topic(t) {
			continue
		}
		i := s.nearest(list, size, math.MaxInt64, ok)
		if i < 0 || best < 0 {
			best = max(best, i)
			continue
		}
		distance, position := rank(i)
		bestDistance, bestPosition := rank(best)
		if cmp.Or(cmp.Compare(distance, bestDistance), cmp.Compare(position, bestPosition)) < 0 {
			best = i
		}
	}
	return best
}
