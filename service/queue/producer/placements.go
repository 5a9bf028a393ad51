package producer

// When a queue with order by key gains partitions, a publisher's next message can go to a new partition while its
// previous one is still on the way to the old one. The new partition's batch must wait, because its leader can only
// wait for what the old partition has stored (rule Q25).

import (
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// placement says that a partition was chosen for a key among this number of partitions.
type placement struct{ partition, among int32 }

// placements counts the unfinished batches of queues with order by key. It is safe for concurrent use.
type placements struct {
	mu         sync.Mutex // guards the fields below
	unfinished map[meta.TopicID]map[placement]int
	changed    chan struct{} // closed when a count ends; nil if nobody waits
}

// add changes the number of unfinished batches. It ignores a batch without keys, for which among is 0.
func (x *placements) add(key meta.PartitionKey, among int32, batches int) {
	if among == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.unfinished[key.Topic] == nil {
		x.unfinished[key.Topic] = map[placement]int{}
	}

	counts, at := x.unfinished[key.Topic], placement{key.Partition, among}
	counts[at] += batches
	if counts[at] > 0 {
		return
	}
	delete(counts, at)
	if len(counts) == 0 {
		delete(x.unfinished, key.Topic)
	}
	if x.changed != nil {
		close(x.changed)
		x.changed = nil
	}
}

// earlier returns nil unless a lower partition has an unfinished batch from before the queue had this number of
// partitions. The channel is closed when that may have changed.
func (x *placements) earlier(key meta.PartitionKey, among int32) <-chan struct{} {
	if among == 0 || key.Partition == 0 {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for at := range x.unfinished[key.Topic] {
		if at.partition < key.Partition && at.among < among {
			if x.changed == nil {
				x.changed = make(chan struct{})
			}
			return x.changed
		}
	}
	return nil
}

// placeLocked records that the open batch has a message whose key chose among this number of partitions, unless that
// is 0.
func (p *producer) placeLocked(among int32) {
	o := &p.next
	if among == 0 || !p.ordered {
		return
	}
	if o.fewest == 0 || among < o.fewest {
		p.s.placements.add(p.key, among, 1)
		p.s.placements.add(p.key, o.fewest, -1)
		o.fewest = among
	}
	if p.added {
		o.most = max(o.most, among)
	}
}

// awaitEarlier waits until a batch cannot overtake a message of one of its keys, or the broker stops.
func (p *producer) awaitEarlier(out *batch) {
	for {
		changed := p.s.placements.earlier(p.key, out.most)
		if changed == nil {
			return
		}
		select {
		case <-changed:
		case <-p.s.Ctx.Done():
			return
		}
	}
}
