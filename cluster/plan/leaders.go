package plan

import (
	"cmp"
	"math"
	"slices"
)

// countSole marks the partitions that only one broker can lead. It also computes s.share, the number of partitions that
// each broker should lead.
func (s *state) countSole() {
	led := 0
	for i := range s.parts {
		p := &s.parts[i]
		open, at := 0, 0
		for _, b := range p.now {
			if s.brokers[b].open {
				open, at = open+1, b
			}
		}
		if open > 0 {
			led++
		}
		if open == 1 {
			p.sole = true
			s.brokers[at].sole++
		}
	}
	s.share = (led + len(s.open) - 1) / max(1, len(s.open))
}

// fair reports whether a broker may receive partition i. It may not if it would then be the only possible leader of
// more than s.share partitions.
func (s *state) fair(i, to int) bool { return !s.parts[i].sole || s.brokers[to].sole < s.share }

// evenSole handles brokers that are the only possible leader of more than s.share partitions, which reordering replicas
// cannot fix. It swaps such partitions for other partitions of similar size.
func (s *state) evenSole() {
	for _, from := range s.open {
		for _, to := range s.open {
			for s.brokers[from].sole > s.share && s.brokers[to].sole < s.share && s.swapSole(from, to) {
			}
		}
	}
}

func (s *state) swapSole(from, to int) bool {
	giver, taker := &s.brokers[from], &s.brokers[to]
	for _, i := range giver.held {
		if !s.parts[i].sole || !s.may(i, from, to) {
			continue
		}
		if giver.load > taker.load {
			s.move(i, from, to, Leaders)
			return true
		}
		j := s.nearest(taker.held, s.parts[i].Bytes, math.MaxInt64, func(j int) bool { return !s.parts[j].sole && s.may(j, to, from) })
		if j >= 0 {
			s.move(i, from, to, Leaders)
			s.move(j, to, from, Leaders)
			return true
		}
	}
	return false
}

// evenLeaders reorders replicas, with few changes, so that all available brokers (s.open) are the preferred leader
// equally often. A preferred leader that is down is kept, and takes over when it returns.
func (s *state) evenLeaders() {
	leads := make([]int, len(s.brokers))
	// can[a][b] lists the partitions that broker a leads and broker b could lead. Entries may be stale.
	can := make([][][]int, len(s.brokers))
	for i := range can {
		can[i] = make([][]int, len(s.brokers))
	}
	offer := func(i int) {
		p := &s.parts[i]
		for _, b := range p.now[1:] {
			if s.brokers[b].open {
				can[p.now[0]][b] = append(can[p.now[0]][b], i)
			}
		}
	}
	var displaced []int // partitions whose preferred leader has moved or is leaving
	for i := range s.parts {
		p := &s.parts[i]
		p.arrange()
		switch {
		case len(p.now) == 0:
		case p.Fixed:
			leads[p.now[0]]++
		case p.now[0] == p.home[0] && !s.brokers[p.now[0]].Leaving:
			leads[p.now[0]]++
			if s.brokers[p.now[0]].open {
				offer(i)
			}
		default:
			displaced = append(displaced, i)
		}
	}
	for _, i := range displaced {
		p := &s.parts[i]
		best := p.now[0]
		for _, b := range p.now {
			x, y := &s.brokers[b], &s.brokers[best]
			if x.open && (!y.open || leads[b] < leads[best]) {
				best = b
			}
		}
		s.lead(p, best)
		leads[best]++
		if s.brokers[best].open {
			offer(i)
		}
	}
	for {
		path := s.leaderChain(leads, can)
		if path == nil {
			return
		}
		leads[path[0]]--
		leads[path[len(path)-1]]++
		for k, from := range path[:len(path)-1] {
			to := path[k+1]
			list := can[from][to]
			i := list[len(list)-1]
			can[from][to] = list[:len(list)-1]
			s.lead(&s.parts[i], to)
			offer(i)
		}
	}
}

// arrange keeps unmoved replicas at their positions in the list, and puts new replicas in the vacated positions.
func (p *part) arrange() {
	came := slices.DeleteFunc(slices.Clone(p.now), func(b int) bool { return slices.Contains(p.home, b) })
	next := slices.Clone(p.home)
	for k, b := range next {
		if !slices.Contains(p.now, b) {
			next[k], came = came[0], came[1:]
		}
	}
	p.now = next
}

// lead puts a broker at the head of a partition's replicas; the others keep their order.
func (s *state) lead(p *part, b int) {
	i := slices.Index(p.now, b)
	if i > 0 {
		copy(p.now[1:i+1], p.now[:i])
		p.now[0] = b
	}
}

// leaderChain returns the shortest chain of brokers in which each can hand a partition's leadership to the next, and
// the last broker leads at least two partitions fewer than the first. It returns nil if there is no such chain.
func (s *state) leaderChain(leads []int, can [][][]int) []int {
	order := slices.SortedFunc(slices.Values(s.open), func(a, b int) int {
		return cmp.Or(cmp.Compare(leads[b], leads[a]), cmp.Compare(a, b))
	})
	for _, start := range order {
		if leads[start]-leads[order[len(order)-1]] < 2 {
			return nil
		}
		before := map[int]int{start: -1}
		for queue := []int{start}; len(queue) > 0; queue = queue[1:] {
			at := queue[0]
			if leads[start]-leads[at] >= 2 {
				var path []int
				for ; at >= 0; at = before[at] {
					path = append(path, at)
				}
				slices.Reverse(path)
				return path
			}
			for _, to := range slices.Backward(order) {
				if _, ok := before[to]; ok || !s.canLead(can, at, to) {
					continue
				}
				before[to] = at
				queue = append(queue, to)
			}
		}
	}
	return nil
}

// canLead reports whether a partition led by one broker could be led by another. It drops stale entries from the table
// can.
func (s *state) canLead(can [][][]int, from, to int) bool {
	list := can[from][to]
	for len(list) > 0 && s.parts[list[len(list)-1]].now[0] != from {
		list = list[:len(list)-1]
	}
	can[from][to] = list
	return len(list) > 0
}
