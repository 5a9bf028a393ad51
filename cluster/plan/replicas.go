package plan

import (
	"cmp"
	"math"
	"slices"
)

// release takes replicas off leaving brokers, as far as the available brokers (s.open) can take them. It also takes
// replicas out of racks that have more replicas of a partition than necessary. The method place then assigns them.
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
					break // the excess replicas are on brokers that are down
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

// place assigns the released replicas, largest first, to the broker with the fewest replicas of the topic, then the
// fewest replicas in all, and then the fewest bytes. Counts are relative to the brokers' shares.
func (s *state) place() {
	slices.SortStableFunc(s.pending, func(a, b int) int { return cmp.Compare(s.parts[b].Bytes, s.parts[a].Bytes) })
	for _, i := range s.pending {
		p := &s.parts[i]
		best, bestCost := -1, [4]int64{}
		for _, b := range s.open {
			if slices.Contains(p.now, b) {
				continue
			}
			cost := [4]int64{s.compromise(p, b), 0, int64(s.ofAll(b, 0)), s.brokers[b].bytes}
			if p.spread != nil {
				cost[1] = int64(s.ofTopic(p.spread)(b, 0))
			}
			if best < 0 || slices.Compare(cost[:], bestCost[:]) < 0 {
				best, bestCost = b, cost
			}
		}
		s.move(i, -1, best, p.why[len(p.why)-1])
	}
	s.pending = nil
}

// compromise ranks what is given up if a broker takes a released replica. The partition's limit per rack (part.cap) is
// chosen so that some broker keeps it, but that broker may have no room.
func (s *state) compromise(p *part, b int) int64 {
	keepsRacks, fits := s.inRack(p, s.brokers[b].rack) < p.cap, s.fits(p, b)
	switch {
	case keepsRacks && fits:
		return 0
	case slices.Contains(p.origin, b): // The replica stays in its crowded rack.
		return 1
	case fits:
		return 2
	case keepsRacks:
		return 3
	}
	return 4
}

// evenReplicas balances the replica counts. It stops when no broker can pass a replica, directly or through a chain of
// brokers, to a broker that has at least two replicas fewer. That minimizes the sum of the squared counts. Chains are
// needed only with racks. No move unbalances a topic. With disks of different sizes, the costs of capacity.Share take
// the place of the counts.
func (s *state) evenReplicas() {
	known := s.newPairs()
	for s.evenStep(known) || s.evenChain(known) {
	}
}

// evenStep makes one move, and returns false if no move is possible.
func (s *state) evenStep(known *pairs) bool {
	givers, takers := s.byLoad()
	for _, from := range givers {
		for _, to := range slices.Backward(takers) {
			if s.totalRise(from, to) >= 0 {
				break
			}
			if known.stuck[[2]int{from, to}] {
				continue
			}
			if i := s.choose(from, to, known); i >= 0 {
				s.shift(i, from, to, known)
				return true
			}
			known.stuck[[2]int{from, to}] = true
		}
	}
	return false
}

// shift moves a replica to balance the counts. It updates what is known about the pairs of brokers.
func (s *state) shift(i, from, to int, known *pairs) {
	s.move(i, from, to, Replicas)
	s.updateMovable(known, i, from)
	for _, b := range s.parts[i].now {
		if b < 0 || !s.brokers[b].open {
			continue
		}
		s.updateMovable(known, i, b)
		for _, other := range s.open {
			if s.mayShift(i, b, other) {
				delete(known.stuck, [2]int{b, other})
			}
		}
	}
}

// choose returns the partition to move between two brokers, or -1. It prefers partitions that the plan already moves,
// then partitions that help to balance leaders. Among equals, it picks the size that just brings both brokers' bytes
// within the tolerance, so that as little as possible is copied.
func (s *state) choose(from, to int, known *pairs) int {
	var replicas int64
	for _, b := range s.open {
		replicas += int64(s.brokers[b].load)
	}
	giver, taker := &s.brokers[from], &s.brokers[to]
	lacks := max(1, taker.share.Part(replicas)-int64(taker.load))
	spares := max(1, int64(giver.load)-giver.share.Part(replicas-1)-1) // beyond its share, rounded up
	total := s.openBytes()
	giverOver, giverSlack := s.surplus(from, total)
	takerOver, takerSlack := s.surplus(to, total)
	size := max(0, (-takerOver-takerSlack/2)/lacks, (giverOver-giverSlack/2)/spares)

	preferences := []func(i int) bool{
		func(i int) bool { return s.parts[i].sole },
		func(i int) bool { return s.fair(i, to) },
		func(int) bool { return true },
	}
	if giver.sole <= s.share || taker.sole >= s.share {
		preferences = preferences[1:]
	}
	m := s.movable(known, from, to)
	for _, list := range [2]*[]int{&m.moved, &m.held} {
		for _, prefer := range preferences {
			if i := s.nearestMovable(list, from, to, size, prefer); i >= 0 {
				return i
			}
		}
	}
	return -1
}

// evenChain finds and applies the cheapest chain of moves that shifts one replica to a broker with at least two
// replicas fewer. It uses a breadth-first search over brokers, in which redirecting an already planned move costs
// nothing. The moves of a cheapest chain cannot conflict, because a chain with a conflict could be shortened.
func (s *state) evenChain(known *pairs) bool {
	type step struct{ from, part, cost int }
	givers, takers := s.byLoad()
	for _, start := range givers {
		if s.totalRise(start, takers[len(takers)-1]) >= 0 {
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
			if s.totalRise(start, at) < 0 {
				for at != start {
					st := reached[at]
					s.shift(st.part, st.from, at, known)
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
					k := slices.IndexFunc(list, func(i int) bool { return s.mayShift(i, at, to) })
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
