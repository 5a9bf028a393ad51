package assignor

import (
	"slices"
)

// Range gives each subscriber of a topic an equal range of its partitions. If the partitions do not divide evenly, some
// members get one extra partition.
//
// Topics with the same subscribers and partition count are co-partitioned: one member has partition n of all of them. A
// member keeps its current partitions up to its share, so after changes its partitions may no longer be contiguous.
// Members are ordered by instance id, then by member id.
func Range(spec Spec) Assignment {
	p := newProblem(spec)
	done := make([]bool, len(p.topics))
	for t := range p.topics {
		if done[t] {
			continue
		}
		var alike []int // the topics that are co-partitioned with t
		for u := t; u < len(p.topics); u++ {
			if p.count[u] == p.count[t] && slices.Equal(p.subscribers[u], p.subscribers[t]) {
				alike = append(alike, u)
				done[u] = true
			}
		}
		owner := p.rangeOf(alike)
		for _, u := range alike {
			p.owner[u] = owner
		}
	}
	return p.assignment()
}

// rangeOf assigns co-partitioned topics. The member that has partition n in most of the topics counts as its current
// owner.
func (p *problem) rangeOf(topics []int) []int {
	subscribers := p.subscribers[topics[0]]
	owner := make([]int, p.count[topics[0]])
	for n := range owner {
		votes := make(map[int]int)
		owner[n] = -1
		for _, t := range topics {
			if m := p.owner[t][n]; m >= 0 {
				votes[m]++
				if owner[n] < 0 || votes[m] > votes[owner[n]] {
					owner[n] = m
				}
			}
		}
	}
	share, extra := len(owner)/len(subscribers), len(owner)%len(subscribers)
	held := make(map[int][]int, len(subscribers))
	for n, m := range owner {
		if m >= 0 {
			held[m] = append(held[m], n)
		}
	}
	quota := make(map[int]int, len(subscribers))
	for _, m := range subscribers {
		quota[m] = share
		if len(held[m]) > share && extra > 0 {
			quota[m]++
			extra--
		}
	}
	for _, m := range subscribers {
		if extra > 0 && quota[m] == share {
			quota[m]++
			extra--
		}
		for _, n := range held[m][min(len(held[m]), quota[m]):] {
			owner[n] = -1
		}
		quota[m] -= min(len(held[m]), quota[m])
	}
	next := 0
	for n, m := range owner {
		if m >= 0 {
			continue
		}
		for quota[subscribers[next]] == 0 {
			next++
		}
		owner[n] = subscribers[next]
		quota[subscribers[next]]--
	}
	return owner
}
