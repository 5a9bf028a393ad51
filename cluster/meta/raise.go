package meta

import (
	"cmp"
	"slices"

	"github.com/balsa-broker/balsa/internal/boolean"
)

// Raise deterministically plans additional replicas for topics with DefaultFactor, up to their own replication factor
// or else the given one. It uses only live brokers that are not drained. If they are too few to reach that factor, it
// stops at an odd number of replicas, because one more would need a larger quorum and tolerate no more failures.
//
// Raise handles internal topics first and then the other topics by name, until the number of partitions being copied
// reaches the argument limit. Partitions without a leader are skipped. Replicas are placed by the rules of Place, and
// the preferred leader changes if that balances leadership. A broker without room for a partition is not used for it.
func Raise(
	img *Image, factor, limit int, alive func(int32) bool, led func(TopicID, int32) bool, space Space,
) []RaiseFactor {
	factor = min(factor, HardMaxReplicas)
	if !img.mayRaise(factor) && !(img.hasOwnFactors() && img.mayRaise(min(len(img.Brokers), HardMaxReplicas))) {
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
	slices.SortStableFunc(topics, func(a, b *Topic) int { return boolean.Compare(b.Internal, a.Internal) })
	var loads []load // computed on first use
	var out []RaiseFactor
	for _, t := range topics {
		factor, counted := cmp.Or(img.OwnFactor(t), factor), false
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.Replicas) >= factor || p.Reassign != nil || p.Recovery != nil || !led(t.ID, p.ID) {
				continue
			}
			if loads == nil {
				all, _ := img.loads(alive)
				loads = slices.DeleteFunc(all, func(l load) bool { return !l.alive })
				addDisks(loads, space.Disks)
			}
			if !counted {
				countTopic(loads, t.Partitions, len(t.Partitions)*factor)
				counted = true
			}
			nodes := p.raised(img, loads, factor, space.Sizes[PartitionKey{t.ID, p.ID}])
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
	reach := ReachableFactor(factor, len(i.Brokers))
	below := i.topics.defaultFactors[:max(reach, 0)]
	return slices.ContainsFunc(below, func(partitions int) bool { return partitions > 0 })
}

// ReachableFactor returns the number of replicas that a partition gets on the given number of brokers. Below the factor
// it is odd, because one more replica would need a larger quorum and tolerate no more failures.
func ReachableFactor(factor, brokers int) int {
	if brokers >= factor {
		return factor
	}
	return brokers - (brokers+1)%2 // the largest odd number
}

// raised returns the partition's brokers, followed by additional brokers chosen from loads. It updates loads.
func (p *Partition) raised(img *Image, loads []load, factor int, bytes int64) []int32 {
	nodes := make([]int32, 0, factor)
	racks := map[string]int{}
	for _, r := range p.Replicas {
		nodes = append(nodes, r.Node)
		racks[img.Brokers[r.Node].Rack]++
	}

	// The factor may grow only as far as there are brokers with room for a copy.
	candidates := 0
	for n := range loads {
		l := &loads[n]
		has := slices.Contains(nodes, l.id)
		l.cramped = !has && !l.disk.Fits(bytes)
		if !has && !l.cramped {
			candidates++
		}
	}
	reach := ReachableFactor(factor, len(nodes)+candidates)
	if reach <= len(nodes) {
		return nodes
	}
	nodes = placeOne(loads, nodes, racks, reach, false)
	for _, id := range nodes[len(p.Replicas):] {
		l := loadOf(loads, id)
		l.disk = l.disk.After(bytes)
	}

	best := loadOf(loads, nodes[0])
	if best == nil {
		return nodes
	}
	best.addLeaders(-1)
	k := chooseLeader(loads, nodes, best)
	nodes[0], nodes[k] = nodes[k], nodes[0]
	return nodes
}
