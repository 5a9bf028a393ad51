package assignor

import (
	"cmp"
	"slices"
)

// Uniform balances the members' partition counts as far as their subscriptions allow, and moves few partitions.
//
// If all members have the same subscription, their counts differ by at most one, and the number of moves is minimal.
// Otherwise the result is optimally balanced: no member can pass a partition, directly or along a chain of members, to
// one that has at least two fewer (Harvey, Ladner, Lovász and Tamir, Semi-matchings for bipartite graphs and load
// balancing, 2003). A complete, balanced assignment is left unchanged.
func Uniform(spec Spec) Assignment {
	p := newProblem(spec)
	if len(p.members) == 0 {
		return p.assignment()
	}
	same := func(s []int) bool { return slices.Equal(s, p.subscribed[0]) }
	if !slices.ContainsFunc(p.subscribed, func(s []int) bool { return !same(s) }) {
		p.uniformSame()
	} else {
		p.uniformMixed()
	}
	return p.assignment()
}

type topicPartition struct{ topic, partition int }

// held lists each member's partitions. The topics are interleaved, so that truncating a list removes partitions evenly
// from all topics.
func (p *problem) held() [][]topicPartition {
	held := make([][]topicPartition, len(p.members))
	rank := make(map[topicPartition]int)
	for t, owners := range p.owner {
		seen := make(map[int]int)
		for n, m := range owners {
			if m >= 0 {
				held[m] = append(held[m], topicPartition{t, n})
				rank[topicPartition{t, n}] = seen[m]
				seen[m]++
			}
		}
	}
	for _, h := range held {
		slices.SortFunc(h, func(a, b topicPartition) int {
			return cmp.Or(cmp.Compare(rank[a], rank[b]), cmp.Compare(a.topic, b.topic))
		})
	}
	return held
}

// uniformSame handles identical subscriptions. Each member keeps partitions up to its share, and the rest are assigned
// round-robin.
func (p *problem) uniformSame() {
	total := 0
	for _, n := range p.count {
		total += int(n)
	}
	share, extra := total/len(p.members), total%len(p.members) // extra is the number of members that get one more partition
	quota := make([]int, len(p.members))
	held := p.held()
	for m := range held {
		quota[m] = share
		// Give the extra partitions to members that already exceed their share, which minimizes the moves.
		if len(held[m]) > share && extra > 0 {
			quota[m]++
			extra--
		}
	}
	for m := range held {
		if extra > 0 && quota[m] == share {
			quota[m]++
			extra--
		}
		for _, tp := range held[m][min(len(held[m]), quota[m]):] {
			p.owner[tp.topic][tp.partition] = -1
		}
		quota[m] -= min(len(held[m]), quota[m])
	}
	// Round-robin gives adjacent partitions of a topic to different members.
	turn := 0
	for t, owners := range p.owner {
		for n, m := range owners {
			if m >= 0 {
				continue
			}
			for quota[turn] == 0 {
				turn = (turn + 1) % len(quota)
			}
			p.owner[t][n] = turn
			quota[turn]--
			turn = (turn + 1) % len(quota)
		}
	}
}

// mixed is the state of an assignment among members with different subscriptions.
type mixed struct {
	*problem
	load []int
	// has holds each member's partitions by topic. Newly assigned partitions are at the end, so they are the first to
	// move again.
	has []map[int][]int
}

func (p *problem) uniformMixed() {
	x := &mixed{problem: p, load: make([]int, len(p.members)), has: make([]map[int][]int, len(p.members))}
	for m := range x.has {
		x.has[m] = map[int][]int{}
	}
	for m, h := range p.held() {
		for _, tp := range h {
			x.give(m, tp.topic, tp.partition)
		}
	}
	// Assign the topics with the fewest subscribers first.
	order := make([]int, len(p.topics))
	for t := range order {
		order[t] = t
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(p.subscribers[a]), len(p.subscribers[b])) })
	for _, t := range order {
		for n, m := range p.owner[t] {
			if m < 0 {
				x.give(slices.MinFunc(p.subscribers[t], func(a, b int) int { return cmp.Compare(x.load[a], x.load[b]) }), t, n)
			}
		}
	}
	x.balance()
}

func (x *mixed) give(m, topic, partition int) {
	x.owner[topic][partition] = m
	x.has[m][topic] = append(x.has[m][topic], partition)
	x.load[m]++
}

// pass hands one partition of the topic from a member to another.
func (x *mixed) pass(from, to, topic int) {
	of := x.has[from][topic]
	partition := of[len(of)-1]
	if x.has[from][topic] = of[:len(of)-1]; len(of) == 1 {
		delete(x.has[from], topic)
	}
	x.load[from]--
	x.give(to, topic, partition)
}

// balance moves partitions until no member can pass a partition, directly or along a chain of members, to a member with
// at least two fewer partitions. It terminates because each move reduces the sum of the squared loads.
func (x *mixed) balance() {
	// A member is settled if no chain that starts at it improves the balance. A settled member has at most one
	// partition fewer than any unsettled member, so a chain that passes through it cannot help either.
	settled := make([]bool, len(x.members))
	for {
		from := -1
		for m, load := range x.load {
			if !settled[m] && (from < 0 || load > x.load[from]) {
				from = m
			}
		}
		if from < 0 {
			return
		}
		path, reached := x.path(from, settled)
		if path == nil {
			for _, m := range reached {
				settled[m] = true
			}
		}
		// Move from the end of the chain, so that each member passes on a partition that it already had.
		for _, s := range slices.Backward(path) {
			x.pass(s.from, s.to, s.topic)
		}
	}
}

type step struct{ from, to, topic int }

// path finds the shortest chain from the member `from` to a member with at least two partitions fewer, avoiding settled
// members. If there is no such chain, it returns nil and all the members that it reached.
func (x *mixed) path(from int, settled []bool) (path []step, reached []int) {
	came := map[int]step{from: {from: -1}}
	topics := make(map[int]bool)
	reached = []int{from}
	for i := 0; i < len(reached); i++ {
		m := reached[i]
		for _, t := range x.subscribed[m] { // iterating over x.has would not be deterministic
			if len(x.has[m][t]) == 0 || topics[t] {
				continue
			}
			topics[t] = true
			for _, to := range x.subscribers[t] {
				if _, seen := came[to]; seen || settled[to] {
					continue
				}
				came[to] = step{m, to, t}
				if x.load[to] <= x.load[from]-2 {
					for s := came[to]; s.from >= 0; s = came[s.from] {
						path = append(path, s)
					}
					slices.Reverse(path)
					return path, nil
				}
				reached = append(reached, to)
			}
		}
	}
	return nil, reached
}
