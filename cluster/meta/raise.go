package meta

import (
	"cmp"
	"slices"
)

// Raise deterministically plans additional replicas for topics with DefaultFactor, up to the given replication factor.
// It uses only live brokers that are not drained. If they are too few to reach that factor, it stops at an odd number
// of replicas, because one more replica would need a larger quorum and tolerate no more failures.
//
// Raise handles internal topics first and then the other topics by name, until the number of partitions being copied
// reaches the argument limit. Partitions without a leader are skipped. Replicas are placed by the rules of Place, and
// the preferred leader changes if that balances leadership.
func Raise(img *Image, factor, limit int, alive func(int32) bool, led func(TopicID, int32) bool) []RaiseFactor {
	factor = min(factor, HardMaxReplicas)
	if !img.mayRaise(factor) {
		return nil
	}
	var topics []*Topic
	for t := range img.Topics() {
		if !t.DefaultFactor {
			continue
		}
		topics = append(topics, t)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			adding := p.AddingNodes()
			// A move that waits for a dead broker, possibly forever, does not count against the limit.
			waits := slices.ContainsFunc(adding, func(id int32) bool { return !alive(id) })
			if len(adding) > 0 && !waits && led(t.ID, p.ID) {
				limit--
			}
		}
	}
	if len(topics) == 0 || limit <= 0 {
		return nil
	}
	slices.SortStableFunc(topics, func(a, b *Topic) int { return compareBool(b.Internal, a.Internal) })
	var loads []load // computed on first use
	var out []RaiseFactor
	for _, t := range topics {
		counted := false
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.Replicas) >= factor || p.Reassign != nil || p.Recovery != nil || !led(t.ID, p.ID) {
				continue
			}
			if loads == nil {
				all, _ := img.loads(alive)
				loads = slices.DeleteFunc(all, func(l load) bool { return !l.alive })
			}
			if !counted {
				countTopic(loads, t.Partitions)
				counted = true
			}
			nodes := p.raised(img, loads, factor)
			if len(nodes) == len(p.Replicas) {
				continue
			}
			if out = append(out, RaiseFactor{Topic: t.ID, Partition: p.ID, Epoch: p.Epoch, Nodes: nodes}); len(out) == limit {
				return out
			}
		}
	}
	return out
}

// mayRaise reports, in constant time, whether some partition with DefaultFactor has fewer replicas than it could get if
// all brokers were available.
func (i *Image) mayRaise(factor int) bool {
	reach := reachable(factor, len(i.Brokers))
	below := i.topics.defaultFactors[:max(reach, 0)]
	return slices.ContainsFunc(below, func(partitions int) bool { return partitions > 0 })
}

// reachable returns the number of replicas that a partition gets on the given number of brokers.
func reachable(factor, brokers int) int {
	if brokers >= factor {
		return factor
	}
	return brokers - (brokers+1)%2 // the largest odd number
}

// raised returns the partition's brokers, followed by additional brokers chosen from loads. It updates loads.
func (p *Partition) raised(img *Image, loads []load, factor int) []int32 {
	nodes := make([]int32, 0, factor)
	racks := map[string]int{}
	room := len(loads)
	for _, r := range p.Replicas {
		nodes = append(nodes, r.Node)
		racks[img.Brokers[r.Node].Rack]++
		if slices.ContainsFunc(loads, func(l load) bool { return l.id == r.Node }) {
			room--
		}
	}
	reach := reachable(factor, len(nodes)+room)
	if reach <= len(nodes) {
		return nodes
	}
	nodes = placeOne(loads, nodes, racks, reach)
	best := loadOf(loads, nodes[0])
	if best == nil {
		return nodes
	}
	best.addLeaders(-1)
	for n := range loads {
		l := &loads[n]
		if slices.Contains(nodes, l.id) && cmp.Or(l.topicLeaders-best.topicLeaders, l.leaders-best.leaders) < 0 {
			best = l
		}
	}
	best.addLeaders(1)
	k := slices.Index(nodes, best.id)
	nodes[0], nodes[k] = nodes[k], nodes[0]
	return nodes
}
