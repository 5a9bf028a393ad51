package plan

import (
	"cmp"
	"slices"
)

// handovers lists, for a pair of brokers, the partitions through which the first can pass a leadership to the second.
// Entries may be stale.
type handovers map[[2]int][]int

func (h handovers) add(from, to, i int) { h[[2]int{from, to}] = append(h[[2]int{from, to}], i) }

// next returns the last valid entry for two brokers, or -1. It drops the stale entries after it.
func (h handovers) next(from, to int, valid func(i int) bool) int {
	pair := [2]int{from, to}
	for list := h[pair]; len(list) > 0; list = h[pair] {
		if i := list[len(list)-1]; valid(i) {
			return i
		}
		h[pair] = list[:len(list)-1]
	}
	return -1
}

// leaderState is the state of evenLeaders.
type leaderState struct {
	*state
	leads []int // by broker
	// neutral has the handovers that keep all topics balanced. A topic with several partitions is listed under its first
	// one, and may need a chain of its partitions.
	neutral handovers
}

// evenLeaders reorders replicas, with few changes, so that all available brokers (s.open) are the preferred leader
// equally often: first within each topic, and then in total. A preferred leader that is down is kept, and takes over
// when it returns.
func (s *state) evenLeaders() {
	l := &leaderState{state: s, leads: make([]int, len(s.brokers)), neutral: handovers{}}
	for _, t := range s.topics {
		t.handovers = handovers{}
		clear(t.leads)
	}
	l.countLeaders()
	for _, t := range s.topics {
		for path := l.chain(t.leads, l.within(t)); path != nil; path = l.chain(t.leads, l.within(t)) {
			l.passWithin(t, path)
		}
		l.offerTopic(t)
	}
	for path := l.chain(l.leads, l.across); path != nil; path = l.chain(l.leads, l.across) {
		// The steps of a shortest chain do not interfere. If two met within a topic, there would be a shortcut.
		steps := make([]int, len(path)-1)
		for k := range steps {
			steps[k] = l.across(path[k], path[k+1])
		}
		for k, i := range steps {
			to := path[k+1]
			if t := s.parts[i].spread; t != nil {
				l.passWithin(t, l.routeWithin(t, path[k], to))
				l.offerTopic(t)
			} else {
				l.pass(i, to)
			}
		}
	}
}

// countLeaders counts the preferred leaders, and replaces those that have moved or are leaving.
func (l *leaderState) countLeaders() {
	var displaced []int
	for i := range l.parts {
		p := &l.parts[i]
		p.arrange()
		switch {
		case len(p.now) == 0:
		case p.Fixed || (p.now[0] == p.home[0] && !l.brokers[p.now[0]].Leaving):
			l.lead(i, p.now[0])
		default:
			displaced = append(displaced, i)
		}
	}
	for _, i := range displaced {
		p, ofTopic := &l.parts[i], l.leads
		if p.spread != nil {
			ofTopic = p.spread.leads
		}
		best := p.now[0]
		for _, b := range p.now {
			fewer := cmp.Or(ofTopic[b]-ofTopic[best], l.leads[b]-l.leads[best]) < 0
			if l.brokers[b].open && (fewer || !l.brokers[best].open) {
				best = b
			}
		}
		l.lead(i, best)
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

// lead puts a broker at the head of a partition's replicas, and counts it. The other replicas keep their order.
func (l *leaderState) lead(i, b int) {
	p, offers := &l.parts[i], l.neutral
	k := slices.Index(p.now, b)
	copy(p.now[1:k+1], p.now[:k])
	p.now[0] = b
	l.leads[b]++
	if p.spread != nil {
		p.spread.leads[b]++
		offers = p.spread.handovers
	}
	if !p.Fixed {
		for _, to := range p.now[1:] {
			offers.add(b, to, i)
		}
	}
}

// pass gives a partition another preferred leader.
func (l *leaderState) pass(i, to int) {
	p := &l.parts[i]
	l.leads[p.now[0]]--
	if p.spread != nil {
		p.spread.leads[p.now[0]]--
	}
	l.lead(i, to)
}

// passWithin passes one leadership of a topic from each broker of a path to the next.
func (l *leaderState) passWithin(t *spread, path []int) {
	for k, to := range path[1:] {
		l.pass(l.within(t)(path[k], to), to)
	}
}

// offerTopic lists a topic for the pairs of brokers between which one of its leaderships may be free to move.
func (l *leaderState) offerTopic(t *spread) {
	for _, from := range l.open {
		if t.leads[from] == 0 {
			continue
		}
		for _, to := range l.open {
			if t.replicas[to] > 0 && t.leads[from] > t.leads[to] {
				l.neutral.add(from, to, t.parts[0])
			}
		}
	}
}

// A link returns the partition through which one broker can pass a leadership to another, or -1.
type link func(from, to int) int

// within returns the link that uses only the partitions of one topic.
func (l *leaderState) within(t *spread) link {
	return func(from, to int) int {
		return t.handovers.next(from, to, func(i int) bool { return l.parts[i].now[0] == from })
	}
}

// across is the link that uses any topic, but unbalances none.
func (l *leaderState) across(from, to int) int {
	return l.neutral.next(from, to, func(i int) bool {
		if t := l.parts[i].spread; t != nil {
			return t.leads[from] > t.leads[to] && l.routeWithin(t, from, to) != nil
		}
		return l.parts[i].now[0] == from
	})
}

func (l *leaderState) routeWithin(t *spread, from, to int) []int {
	return route(from, l.open, l.within(t), func(b int) bool { return b == to })
}

// chain returns a shortest chain of linked brokers in which the last one leads at least two partitions fewer than the
// first, according to leads. It returns nil if there is no such chain. The totals break ties.
func (l *leaderState) chain(leads []int, linked link) []int {
	order := slices.SortedFunc(slices.Values(l.open), func(a, b int) int {
		return cmp.Or(leads[a]-leads[b], l.leads[a]-l.leads[b], b-a)
	})
	for _, start := range slices.Backward(order) {
		if leads[start]-leads[order[0]] < 2 {
			break
		}
		if path := route(start, order, linked, func(b int) bool { return leads[start]-leads[b] >= 2 }); path != nil {
			return path
		}
	}
	return nil
}

// route returns a shortest path of linked brokers from start to a goal, or nil. It prefers the earlier brokers.
func route(start int, brokers []int, linked link, isGoal func(b int) bool) []int {
	before := map[int]int{start: -1}
	for queue := []int{start}; len(queue) > 0; queue = queue[1:] {
		for _, to := range brokers {
			if _, seen := before[to]; seen || linked(queue[0], to) < 0 {
				continue
			}
			before[to] = queue[0]
			if isGoal(to) {
				var path []int
				for at := to; at >= 0; at = before[at] {
					path = append(path, at)
				}
				slices.Reverse(path)
				return path
			}
			queue = append(queue, to)
		}
	}
	return nil
}
