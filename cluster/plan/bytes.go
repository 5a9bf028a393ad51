package plan

import (
	"cmp"
	"math"
	"slices"
)

// evenBytes swaps replicas while a broker's bytes are outside the tolerance. It terminates, because each swap narrows
// the gap between two brokers by at least a quarter of the tolerance.
func (s *state) evenBytes() {
	// The map useless holds the pairs of brokers for which no swap was found, with the values of both brokers' change
	// counters at that time.
	useless := map[[2]int][2]int{}
	for s.bytesStep(useless) {
	}
}

func (s *state) bytesStep(useless map[[2]int][2]int) bool {
	total := s.openBytes()
	surplus, slack := make([]int64, len(s.brokers)), make([]int64, len(s.brokers))
	for _, b := range s.open {
		surplus[b], slack[b] = s.surplus(b, total)
	}
	order := slices.SortedFunc(slices.Values(s.open), func(a, b int) int {
		return cmp.Or(cmp.Compare(surplus[b], surplus[a]), cmp.Compare(a, b))
	})

	// Relieve a broker that has too much.
	for _, from := range order {
		over := surplus[from]
		if over <= slack[from] {
			continue
		}
		for _, to := range slices.Backward(order) {
			under := -surplus[to]
			if under <= 0 {
				break
			}
			if s.trySwap(useless, from, to, min(over, under+slack[to]), over+under, min(slack[from], slack[to])) {
				return true
			}
		}
	}

	// Fill a broker that has too little.
	for _, to := range slices.Backward(order) {
		under := -surplus[to]
		if under <= slack[to] {
			continue
		}
		for _, from := range order {
			over := surplus[from]
			if over <= 0 {
				break
			}
			if s.trySwap(useless, from, to, min(under, over+slack[from]), over+under, min(slack[from], slack[to])) {
				return true
			}
		}
	}
	return false
}

// trySwap calls swap for two brokers, unless an earlier call found nothing and neither broker has changed since.
func (s *state) trySwap(useless map[[2]int][2]int, from, to int, want, gap, slack int64) bool {
	pair, changes := [2]int{from, to}, [2]int{s.brokers[from].changes, s.brokers[to].changes}
	if before, ok := useless[pair]; ok && before == changes {
		return false
	}
	if s.swap(from, to, want, gap, slack) {
		return true
	}
	useless[pair] = changes
	return false
}

// swap moves roughly the number of bytes in the argument want from one broker to another. The argument gap is the
// difference between the two brokers' surpluses. swap moves a single replica if the replica counts allow it, and
// otherwise exchanges a replica for a smaller replica. It returns false if no move helps.
func (s *state) swap(from, to int, want, gap, slack int64) bool {
	least := max(1, slack/4)
	helps := func(moved int64) bool { return moved >= least && gap-moved >= least }
	giver, taker := &s.brokers[from], &s.brokers[to]
	if s.totalRise(from, to) <= 0 {
		one := s.nearest(giver.held, want, math.MaxInt64, func(i int) bool {
			return helps(s.parts[i].Bytes) && s.fair(i, to) && s.mayShift(i, from, to)
		})
		if one >= 0 {
			s.move(one, from, to, Bytes)
			return true
		}
	}
	give, take, off := -1, -1, int64(math.MaxInt64)
	returnable := s.fitting(taker.held, from)
	for _, i := range giver.held {
		size := s.parts[i].Bytes
		if !s.may(i, from, to) {
			continue
		}
		j := s.nearest(returnable, size-want, off, func(j int) bool {
			return helps(size-s.parts[j].Bytes) && s.may(j, to, from) && s.keepsTopics(i, j, from, to) && (s.parts[j].sole == s.parts[i].sole || s.fair(i, to) && s.fair(j, from))
		})
		if j >= 0 {
			give, take = i, j
			d := size - want - s.parts[j].Bytes
			if off = max(d, -d); off <= slack/16 {
				break // near enough
			}
		}
	}
	if give < 0 {
		return false
	}
	s.move(give, from, to, Bytes)
	s.move(take, to, from, Bytes)
	return true
}
