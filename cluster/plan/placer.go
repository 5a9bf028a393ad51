package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/capacity"
)

// A Placer changes the replicas of one partition at a time. Unlike Make, it never moves a replica only for balance. It
// counts its own choices, so that they are spread over the brokers. It chooses a disk without room only if there is no
// other.
type Placer struct {
	brokers map[int32]Broker
	open    []int32 // the brokers that accept new replicas, sorted
	total   map[int32]int
	ofTopic map[topicOnBroker]int
	inTopic map[string]int // the replicas of each topic on all brokers
	shares  capacity.Shares
}

type topicOnBroker struct {
	topic  string
	broker int32
}

// NewPlacer returns a Placer for a cluster with the given partitions.
func NewPlacer(brokers []Broker, partitions []Partition) *Placer {
	pl := &Placer{
		brokers: map[int32]Broker{}, total: map[int32]int{},
		ofTopic: map[topicOnBroker]int{}, inTopic: map[string]int{},
	}
	disks := capacity.Disks{}
	for _, b := range brokers {
		pl.brokers[b.ID] = b
		disks[b.ID] = b.Disk
		if b.Alive && !b.Leaving {
			pl.open = append(pl.open, b.ID)
		}
	}
	slices.Sort(pl.open)
	pl.shares = capacity.NewShares(disks, pl.open)
	for _, p := range partitions {
		for _, id := range p.Replicas {
			pl.count(p.Topic, id, 1)
		}
	}
	return pl
}

// Brokers returns the brokers with their disks as they will be after the choices so far, in any order.
func (pl *Placer) Brokers() []Broker { return slices.Collect(maps.Values(pl.brokers)) }

// Resize returns the partition's replicas at another replication factor, or false if there are too few brokers.
//
// New replicas go to the racks that have the fewest. Replicas are removed in this order: those on leaving brokers,
// those that are out of sync, those that share a rack, and the preferred leader last.
func (pl *Placer) Resize(p Partition, inSync []int32, factor int) ([]int32, bool) {
	replicas := slices.Clone(p.Replicas)
	topicCost := func(id int32) int {
		return pl.shares.Of(id).TopicCost(pl.ofTopic[topicOnBroker{p.Topic, id}], pl.inTopic[p.Topic])
	}
	byLoad := func(a, b int32) int { return cmp.Or(topicCost(a)-topicCost(b), pl.byTotal(a, b)) }
	for len(replicas) < factor {
		id, ok := pl.pick(replicas, p.Bytes, byLoad)
		if !ok {
			return nil, false
		}
		replicas = append(replicas, id)
		pl.count(p.Topic, id, 1)
	}
	for len(replicas) > factor {
		worst := slices.MaxFunc(replicas, func(a, b int32) int {
			return cmp.Or(
				boolean.Compare(pl.brokers[a].Leaving, pl.brokers[b].Leaving),
				boolean.Compare(!slices.Contains(inSync, a), !slices.Contains(inSync, b)),
				pl.inRackOf(a, replicas)-pl.inRackOf(b, replicas),
				boolean.Compare(a != p.Replicas[0], b != p.Replicas[0]),
				byLoad(a, b),
			)
		})
		replicas = slices.DeleteFunc(replicas, func(id int32) bool { return id == worst })
		pl.count(p.Topic, worst, -1)
	}
	return replicas, true
}

// Replace returns the partition's replicas with another broker in place of a leaving one, or false if there is none.
// It follows the rule of meta.Replacer, so that it predicts the moves of a decommission.
func (pl *Placer) Replace(p Partition, leaving int32) ([]int32, bool) {
	id, ok := pl.pick(p.Replicas, p.Bytes, pl.byTotal)
	if !ok {
		return nil, false
	}
	replicas := slices.Clone(p.Replicas)
	replicas[slices.Index(replicas, leaving)] = id
	pl.count(p.Topic, id, 1)
	return replicas, true
}

// pick chooses the broker for one more replica: by room, then by rack, then by load, then by ID. It takes the bytes
// from that broker's room.
func (pl *Placer) pick(replicas []int32, bytes int64, byLoad func(a, b int32) int) (best int32, found bool) {
	cramped := func(id int32) bool { return !pl.brokers[id].Disk.Fits(bytes) }
	for _, id := range pl.open {
		if slices.Contains(replicas, id) {
			continue
		}
		byRack := pl.inRackOf(id, replicas) - pl.inRackOf(best, replicas)
		if !found || cmp.Or(boolean.Compare(cramped(id), cramped(best)), byRack, byLoad(id, best)) < 0 {
			best, found = id, true
		}
	}
	if found {
		chosen := pl.brokers[best]
		chosen.Disk = chosen.Disk.After(bytes)
		pl.brokers[best] = chosen
	}
	return best, found
}

// inRackOf counts the replicas that stay in a broker's rack.
func (pl *Placer) inRackOf(broker int32, replicas []int32) (n int) {
	rack := pl.brokers[broker].Rack
	for _, id := range replicas {
		if b := pl.brokers[id]; b.Rack == rack && !b.Leaving {
			n++
		}
	}
	return n
}

func (pl *Placer) byTotal(a, b int32) int {
	return pl.shares.Of(a).Cost(pl.total[a]) - pl.shares.Of(b).Cost(pl.total[b])
}

func (pl *Placer) count(topic string, broker int32, change int) {
	pl.total[broker] += change
	pl.inTopic[topic] += change
	pl.ofTopic[topicOnBroker{topic, broker}] += change
}
