package plan

import "math"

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
		if s.totalRise(from, to) <= 0 && s.mayShift(i, from, to) {
			s.move(i, from, to, Leaders)
			return true
		}
		j := s.nearest(s.fitting(taker.held, from), s.parts[i].Bytes, math.MaxInt64, func(j int) bool {
			return !s.parts[j].sole && s.may(j, to, from) && s.keepsTopics(i, j, from, to)
		})
		if j >= 0 {
			s.move(i, from, to, Leaders)
			s.move(j, to, from, Leaders)
			return true
		}
	}
	return false
}
