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
	mean, slack := s.mean()
	order := slices.SortedFunc(slices.Values(s.open), func(a, b int) int {
		return cmp.Or(cmp.Compare(s.brokers[b].bytes, s.brokers[a].bytes), cmp.Compare(a, b))
	})
	for _, from := range order {
		over := s.brokers[from].bytes - mean
		if over <= slack {
			break
		}
		for _, to := range slices.Backward(order) {
			under := mean - s.brokers[to].bytes
			if under <= 0 {
				break
			}
			if s.trySwap(useless, from, to, min(over, under+slack), over+under, slack) {
				return true
			}
		}
	}
	for _, to := range slices.Backward(order) {
		under := mean - s.brokers[to].bytes
		if under <= slack {
			break
		}
		for _, from := range order {
			over := s.brokers[from].bytes - mean
			if over <= 0 {
				break
			}
			if s.trySwap(useless, from, to, min(under, over+slack), over+under, slack) {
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
// difference between the two brokers' bytes. swap moves a single replica if the replica counts allow it, and otherwise
// exchanges a replica for a smaller replica. It returns false if no move helps.
func (s *state) swap(from, to int, want, gap, slack int64) bool {
	least := max(1, slack/4)
	helps := func(moved int64) bool { return moved >= least && gap-moved >= least }
	giver, taker := &s.brokers[from], &s.brokers[to]
	if giver.load > taker.load {
		one := s.nearest(giver.held, want, math.MaxInt64, func(i int) bool {
			return helps(s.parts[i].Bytes) && s.fair(i, to) && s.mayShift(i, from, to)
		})
		if one >= 0 {
			s.move(one, from, to, Bytes)
			return true
		}
	}
	give, take, off := -1, -1, int64(math.MaxInt64)
	for _, i := range giver.held {
		size := s.parts[i].Bytes
		if !s.may(i, from, to) {
			continue
		}
		j := s.nearest(taker.held, size-want, off, func(j int) bool {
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
