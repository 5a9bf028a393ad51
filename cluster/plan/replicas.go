package plan

import (
	"cmp"
	"math"
	"slices"
)

// release removes replicas from leaving brokers, as far as the open ones can take them, and from racks that hold more of a partition than
// necessary.
func (s *state) release() {
	room := make([]int, s.racks)
	for _, b := range s.open {
		room[s.brokers[b].rack]++
	}
	cache := map[int]int{}
	for i := range s.parts {
		p := &s.parts[i]
		if p.Fixed {
			continue
		}
		free := len(s.open)
		for _, b := range p.now {
			if s.brokers[b].open {
				free--
			}
		}
		for _, b := range p.home {
			if s.brokers[b].Leaving && free > 0 {
				s.free(i, b, Leaving)
				free--
			}
		}
		p.cap = s.capOf(p, room, cache)
		for rack := range s.racks {
			for s.inRack(p, rack) > p.cap {
				most := -1
				for _, b := range p.now {
					if b >= 0 && s.brokers[b].open && s.brokers[b].rack == rack && (most < 0 || s.brokers[b].load > s.brokers[most].load) {
						most = b
					}
				}
				if most < 0 {
					break // they are on brokers that are down
				}
				s.free(i, most, Racks)
			}
		}
	}
}

func (s *state) free(i, from int, why Reason) {
	s.move(i, from, -1, why)
	s.pending = append(s.pending, i)
}

// place puts the replicas that release removed on other brokers, the largest first. It takes the broker with the fewest replicas, and of equal
// ones that with the fewest bytes. There is always one, because cap was chosen so.
func (s *state) place() {
	slices.SortStableFunc(s.pending, func(a, b int) int { return cmp.Compare(s.parts[b].Bytes, s.parts[a].Bytes) })
	for _, i := range s.pending {
		best := -1
		for _, b := range s.open {
			if !s.may(i, -1, b) {
				continue
			}
			x, y := &s.brokers[b], &s.brokers[max(best, 0)]
			if best < 0 || x.load < y.load || x.load == y.load && x.bytes < y.bytes {
				best = b
			}
		}
		why := s.parts[i].why
		s.move(i, -1, best, why[len(why)-1])
	}
	s.pending = nil
}

// evenReplicas moves replicas from brokers with many to brokers with few until no broker can give one to another that has
// at least two fewer, not even over a chain of others: then the sum of the squares of their numbers is the least possible.
// Without racks one move at a time does it, and none is wasted; racks may ask for chains.
func (s *state) evenReplicas() {
	stuck := map[[2]int]bool{}
	for s.evenStep(stuck) || s.evenChain(stuck) {
	}
}

// evenStep makes one move, and returns false if there is none. stuck has the pairs of brokers between which nothing can move.
func (s *state) evenStep(stuck map[[2]int]bool) bool {
	order := s.byLoad()
	for _, from := range order {
		for _, to := range slices.Backward(order) {
			if s.brokers[from].load-s.brokers[to].load < 2 {
				break
			}
			if stuck[[2]int{from, to}] {
				continue
			}
			if i := s.choose(from, to); i >= 0 {
				s.shift(i, from, to, stuck)
				return true
			}
			stuck[[2]int{from, to}] = true
		}
	}
	return false
}

// shift moves a replica to even out numbers. It removes the pairs from stuck between which this partition can move now.
func (s *state) shift(i, from, to int, stuck map[[2]int]bool) {
	s.move(i, from, to, Replicas)
	for _, b := range s.parts[i].now {
		if b < 0 || !s.brokers[b].open {
			continue
		}
		for _, other := range s.open {
			if s.may(i, b, other) {
				delete(stuck, [2]int{b, other})
			}
		}
	}
}

// choose is the partition to move. It prefers one that moves anyhow, then one that lets leaders be even, then one of a heavy topic that
// gets more even. Of these it takes the one of about the size with which both brokers come to the edge of what is even in bytes, which is
// the least to copy. -1: there is none.
func (s *state) choose(from, to int) int {
	mean, slack := s.mean()
	replicas := 0
	for _, b := range s.open {
		replicas += s.brokers[b].load
	}
	giver, taker := &s.brokers[from], &s.brokers[to]
	lacks := max(1, replicas/len(s.open)-taker.load)
	surplus := max(1, giver.load-(replicas+len(s.open)-1)/len(s.open))
	size := max(0, (mean-slack/2-taker.bytes)/int64(lacks), (giver.bytes-mean-slack/2)/int64(surplus))
	may := func(i int) bool { return s.may(i, from, to) }
	fair := func(i int) bool { return s.fair(i, to) && s.may(i, from, to) }
	crowds := func(i int) bool { return s.parts[i].sole && giver.sole > s.share && fair(i) }
	evens := func(i int) bool { return s.evens(i, from, to) && fair(i) }
	for _, list := range [2][]int{giver.moved, giver.held} {
		for _, ok := range []func(i int) bool{crowds, evens, fair, may} {
			if i := s.nearest(list, size, math.MaxInt64, ok); i >= 0 {
				return i
			}
		}
	}
	return -1
}

// evenChain looks for the cheapest chain of moves that takes a replica from a broker to one with at least two fewer, and makes
// it. A breadth-first search over brokers in which moving on what moves anyhow costs nothing. In a cheapest chain no two
// moves stand in each other's way: what the second one could do, the first one could have done.
func (s *state) evenChain(stuck map[[2]int]bool) bool {
	type step struct{ from, part, cost int }
	order := s.byLoad()
	for _, start := range order {
		if s.brokers[start].load-s.brokers[order[len(order)-1]].load < 2 {
			return false
		}
		reached := make([]step, len(s.brokers))
		for b := range reached {
			reached[b].cost = math.MaxInt
		}
		reached[start].cost = 0
		for queue := []int{start}; len(queue) > 0; {
			at := queue[0]
			queue = queue[1:]
			if s.brokers[start].load-s.brokers[at].load >= 2 {
				for at != start {
					st := reached[at]
					s.shift(st.part, st.from, at, stuck)
					at = st.from
				}
				return true
			}
			for n, list := range [2][]int{s.brokers[at].moved, s.brokers[at].held} {
				cost := reached[at].cost + n
				for _, to := range s.open {
					if reached[to].cost <= cost {
						continue
					}
					k := slices.IndexFunc(list, func(i int) bool { return s.may(i, at, to) })
					if k < 0 {
						continue
					}
					reached[to] = step{at, list[k], cost}
					if n == 0 {
						queue = slices.Insert(queue, 0, to)
					} else {
						queue = append(queue, to)
					}
				}
			}
		}
	}
	return false
}
