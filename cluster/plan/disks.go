package plan

import (
	"slices"
	"sort"

	"github.com/balsa-broker/balsa/internal/capacity"
)

// findShares divides the replicas and the bytes between the available brokers.
func (s *state) findShares() {
	disks := capacity.Disks{}
	for _, b := range s.open {
		disks[s.brokers[b].ID] = s.brokers[b].Disk
	}
	shares := capacity.NewShares(disks, s.ids(s.open))
	for i := range s.brokers {
		b := &s.brokers[i]
		b.share = shares.Of(b.ID)
		b.rateScale = 1
		if !shares.Equal() && b.open {
			b.rateScale = min(1, 1/(b.share.Fraction()*float64(len(s.open))))
		}
	}
}

// A price returns the cost of a replica on a broker that has its present number of replicas plus extra. See
// capacity.Share.
type price func(b, extra int) int

// ofAll is the price that balances the total replica counts.
func (s *state) ofAll(b, extra int) int { return s.brokers[b].share.Cost(s.brokers[b].load + extra) }

// ofTopic returns the price that balances the replica counts of a topic.
func (s *state) ofTopic(t *spread) price {
	return func(b, extra int) int { return s.brokers[b].share.TopicCost(t.replicas[b]+extra, t.total) }
}

// rise returns by how much the costs rise if one replica moves. It is negative if the move improves the balance. With
// equal disks, that is when the giver has at least two replicas more than the taker.
func (cost price) rise(from, to int) int { return cost(to, 0) - cost(from, -1) }

// totalRise is the rise of the price ofAll.
func (s *state) totalRise(from, to int) int { return s.ofAll(to, 0) - s.ofAll(from, -1) }

// fits reports whether a broker has room for a replica of a partition, or has its data already.
func (s *state) fits(p *part, to int) bool {
	b := &s.brokers[to]
	if b.Disk.After(b.incoming).Fits(p.Bytes) || slices.Contains(p.origin, to) {
		return true
	}
	s.lackedRoom = true
	return false
}

// fitting returns the partitions for which a broker has room. The list must be sorted by bytes.
func (s *state) fitting(list []int, to int) []int {
	disk := s.brokers[to].Disk.After(s.brokers[to].incoming)
	count := sort.Search(len(list), func(k int) bool { return !disk.Fits(s.parts[list[k]].Bytes) })
	s.lackedRoom = s.lackedRoom || count < len(list)
	return list[:count]
}

// cramped returns the brokers that have no room for what a further plan with unlimited room would give them.
func (s *state) cramped() (ids []int32) {
	if !s.lackedRoom {
		return nil
	}

	// Plan again from the result, with disks of the same sizes that never fill up.
	var brokers []Broker
	for i := range s.brokers {
		if s.brokers[i].registered {
			b := s.brokers[i].Broker
			b.Disk = capacity.Disk{SizeBytes: b.Disk.SizeBytes, FreeBytes: 1 << 62}
			brokers = append(brokers, b)
		}
	}
	parts := make([]Partition, len(s.parts))
	grown := make([]int64, len(s.brokers))
	for i := range s.parts {
		p := &s.parts[i]
		parts[i] = p.Partition
		parts[i].Replicas = s.ids(p.now)
		for k := range p.now {
			grown[p.now[k]] += p.Bytes
			grown[p.origin[k]] -= p.Bytes
		}
	}
	wanted := map[int32]int64{}
	for _, m := range Make(brokers, parts, Options{Tolerance: s.Tolerance, SlackBytes: s.SlackBytes}).Moves {
		for _, id := range m.Added {
			wanted[id] += m.Bytes / int64(len(m.Added))
		}
	}

	for _, i := range s.open {
		b := &s.brokers[i]
		if bytes, receives := wanted[b.ID]; receives && !b.Disk.After(grown[i]).Fits(bytes) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
