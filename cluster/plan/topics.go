package plan

import (
	"cmp"
	"slices"
)

// heavyShare is the fraction of all bytes at which a topic counts as large ("heavy") and is balanced on its own. There
// can thus be at most a hundred heavy topics, and idle topics are not moved.
const heavyShare = 0.01

// spread is the distribution of one large topic's replicas and leaders over the brokers.
type spread struct {
	parts           []int
	replicas, leads []int // by broker
}

// findHeavyTopics finds the topics that reach heavyShare, largest first. If all sizes are zero, it uses replica counts
// instead of bytes.
func (s *state) findHeavyTopics() {
	weight, all := map[string]int64{}, int64(0)
	for _, sized := range []bool{true, false} {
		for i := range s.parts {
			p := &s.parts[i]
			n := int64(len(p.home))
			if sized {
				n *= p.Bytes
			}
			weight[p.Topic] += n
			all += n
		}
		if all > 0 {
			break
		}
	}
	at := map[string]*spread{}
	var names []string
	for i := range s.parts {
		p := &s.parts[i]
		if float64(weight[p.Topic]) < heavyShare*float64(all) || weight[p.Topic] == 0 {
			continue
		}
		if at[p.Topic] == nil {
			at[p.Topic] = &spread{replicas: make([]int, len(s.brokers)), leads: make([]int, len(s.brokers))}
			names = append(names, p.Topic)
		}
		p.spread = at[p.Topic]
		p.spread.parts = append(p.spread.parts, i)
		for _, b := range p.now {
			p.spread.replicas[b]++
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(weight[b], weight[a]) })
	for _, name := range names {
		s.heavy = append(s.heavy, at[name])
	}
}

// unevenness returns half the change in the sum of a topic's squared replica counts if one replica moves between two
// brokers.
func (s *state) unevenness(i, from, to int) int {
	t := s.parts[i].spread
	if t == nil {
		return 0
	}
	return t.replicas[to] - t.replicas[from] + 1
}

// keepsTopics reports whether two partitions can swap brokers without unbalancing a large topic.
func (s *state) keepsTopics(i, j, from, to int) bool {
	return !s.EvenTopics || s.parts[i].spread == s.parts[j].spread || s.unevenness(i, from, to)+s.unevenness(j, to, from) <= 0
}

// evenTopics swaps replicas of a large topic for replicas of other topics, as long as that improves the topics'
// balance. It reports whether it swapped any.
func (s *state) evenTopics() (moved bool) {
	for again := true; again; {
		again = false
		for _, t := range s.heavy {
			for s.topicStep(t) {
				again, moved = true, true
			}
		}
	}
	return moved
}

func (s *state) topicStep(t *spread) bool {
	order := slices.SortedFunc(slices.Values(s.open), func(a, b int) int {
		return cmp.Or(cmp.Compare(t.replicas[b], t.replicas[a]), cmp.Compare(a, b))
	})
	for _, from := range order {
		for _, to := range slices.Backward(order) {
			if t.replicas[from]-t.replicas[to] < 2 {
				break
			}
			if s.swapTopic(t, from, to) {
				return true
			}
		}
	}
	return false
}

// swapTopic moves a replica of the topic. If the replica counts require it, a replica of another topic moves in the
// opposite direction.
func (s *state) swapTopic(t *spread, from, to int) bool {
	for _, i := range t.parts {
		p := &s.parts[i]
		if p.Fixed || !slices.Contains(p.now, from) || !s.may(i, from, to) {
			continue
		}
		if s.brokers[from].load > s.brokers[to].load && s.fair(i, to) {
			s.move(i, from, to, Topics)
			return true
		}
		gain := s.unevenness(i, from, to)
		j := s.nearest(s.brokers[to].held, p.Bytes, int64(1)<<62, func(j int) bool {
			return s.parts[j].spread != t && gain+s.unevenness(j, to, from) < 0 && s.may(j, to, from) &&
				(s.parts[j].sole == p.sole || s.fair(i, to) && s.fair(j, from))
		})
		if j >= 0 {
			s.move(i, from, to, Topics)
			s.move(j, to, from, Topics)
			return true
		}
	}
	return false
}

// evenTopicLeaders reorders replicas to balance each large topic's preferred leaders. The number of partitions that
// each broker leads stays the same.
func (s *state) evenTopicLeaders() {
	for _, t := range s.heavy {
		clear(t.leads)
		for _, i := range t.parts {
			if now := s.parts[i].now; len(now) > 0 {
				t.leads[now[0]]++
			}
		}
	}
	led := make([][]int, len(s.brokers)) // for each broker, the partitions that it leads and could hand over
	for i := range s.parts {
		if p := &s.parts[i]; !p.Fixed && len(p.now) > 1 && s.brokers[p.now[0]].open {
			led[p.now[0]] = append(led[p.now[0]], i)
		}
	}
	for again := true; again; {
		again = false
		for _, t := range s.heavy {
			for _, from := range s.open {
				for _, to := range s.open {
					for t.leads[from]-t.leads[to] >= 2 && s.swapLeads(t, led, from, to) {
						again = true
					}
				}
			}
		}
	}
}

// swapLeads swaps the preferred leaders of two partitions, one of which belongs to the topic.
func (s *state) swapLeads(t *spread, led [][]int, from, to int) bool {
	can := func(list []int, other int, ok func(i int) bool) int {
		return slices.IndexFunc(list, func(i int) bool { return slices.Contains(s.parts[i].now, other) && ok(i) })
	}
	a := can(led[from], to, func(i int) bool { return s.parts[i].spread == t })
	if a < 0 {
		return false
	}
	gain := t.leads[to] - t.leads[from] + 1
	b := can(led[to], from, func(i int) bool {
		o := s.parts[i].spread
		return o == nil || o != t && gain+o.leads[from]-o.leads[to]+1 < 0
	})
	if b < 0 {
		return false
	}
	i, j := led[from][a], led[to][b]
	led[from][a], led[to][b] = j, i
	for _, c := range []struct{ part, from, to int }{{i, from, to}, {j, to, from}} {
		s.lead(&s.parts[c.part], c.to)
		if o := s.parts[c.part].spread; o != nil {
			o.leads[c.from]--
			o.leads[c.to]++
		}
	}
	return true
}
