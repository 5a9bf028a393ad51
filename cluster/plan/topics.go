package plan

import (
	"cmp"
	"slices"
)

// spread is the distribution over the brokers of a topic that has several partitions.
type spread struct {
	parts           []int
	replicas, leads []int // by broker
	total           int   // the number of replicas on all brokers
	handovers       handovers
}

// findTopics gives a spread to each topic with several partitions. The partitions are sorted by topic.
func (s *state) findTopics() {
	for first, end := 0, 0; first < len(s.parts); first = end {
		for end < len(s.parts) && s.parts[end].Topic == s.parts[first].Topic {
			end++
		}
		if end-first == 1 {
			continue
		}
		t := &spread{replicas: make([]int, len(s.brokers)), leads: make([]int, len(s.brokers))}
		for i := first; i < end; i++ {
			s.parts[i].spread = t
			t.parts = append(t.parts, i)
			for _, b := range s.parts[i].now {
				t.replicas[b]++
				t.total++
			}
		}
		s.topics = append(s.topics, t)
	}
}

// unevenness returns by how much a topic's costs rise if one of its replicas moves between two brokers.
func (s *state) unevenness(i, from, to int) int {
	t := s.parts[i].spread
	if t == nil {
		return 0
	}
	return s.ofTopic(t).rise(from, to)
}

// mayShift reports whether a replica may go from one broker to another without unbalancing its topic.
func (s *state) mayShift(i, from, to int) bool {
	return s.unevenness(i, from, to) <= 0 && s.may(i, from, to)
}

// keepsTopics reports whether two partitions can swap brokers without unbalancing a topic.
func (s *state) keepsTopics(i, j, from, to int) bool {
	return s.parts[i].spread == s.parts[j].spread || max(s.unevenness(i, from, to), s.unevenness(j, to, from)) <= 0
}

// evenTopics balances the replica counts of each topic, as far as single moves can.
func (s *state) evenTopics() {
	for _, t := range s.topics {
		tried := map[[2]int]int{}
		for s.topicStep(t, tried) {
		}
	}
}

// topicStep moves one replica of a topic, and returns false if no move helps. Among brokers with equal shares of the
// topic, it chooses those that also balance the totals. For each pair of brokers, tried counts the partitions that were
// already examined, which keeps the cost linear.
func (s *state) topicStep(t *spread, tried map[[2]int]int) bool {
	cost := s.ofTopic(t)
	sorted := func(extra int) []int {
		return slices.SortedFunc(slices.Values(s.open), func(a, b int) int {
			return cmp.Or(cost(b, extra)-cost(a, extra), s.ofAll(b, extra)-s.ofAll(a, extra), a-b)
		})
	}
	givers, takers := sorted(-1), sorted(0)
	for _, from := range givers {
		for _, to := range slices.Backward(takers) {
			if cost.rise(from, to) >= 0 {
				break
			}
			pair := [2]int{from, to}
			rest := t.parts[tried[pair]:]
			k := slices.IndexFunc(rest, func(i int) bool {
				return !s.parts[i].Fixed && slices.Contains(s.parts[i].now, from) && s.may(i, from, to)
			})
			if k < 0 {
				tried[pair] = len(t.parts)
				continue
			}
			tried[pair] += k + 1
			why := Topics
			if s.totalRise(from, to) < 0 {
				why = Replicas
			}
			s.move(rest[k], from, to, why)
			return true
		}
	}
	return false
}
