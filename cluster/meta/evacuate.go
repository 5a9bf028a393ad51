package meta

import (
	"maps"
	"slices"
)

// Evacuation is what is left to do until a broker holds no replicas.
type Evacuation struct {
	Replicas int           // partitions with a replica there, wanted or on its way out
	Moving   []Waiting     // of these its replica is on its way out; no reasons
	Next     []SetReplicas // moves that may begin, by topic and partition
	Again    []SetReplicas // of Moving: to a broker that is lost, so to another one
	Stuck    []Waiting     // moves that may not begin, and why
	Nowhere  []Waiting     // of Stuck: no broker can take the replica
}

// Waiting names a partition and says what it waits for.
type Waiting struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Reason    string `json:"reason,omitempty"`
}

// Evacuate chooses where the replicas on a broker go, one by one. Each goes to a broker that is alive, not drained and has no
// replica of the partition: into the rack with fewest of its other replicas, and there to the broker with fewest replicas,
// those chosen before counted, then the lowest id. The replication factor stays, and the place in the order of
// preference. What only is on its way to the broker goes elsewhere at once: it might never arrive. lost says which brokers are not waited for any more: a move to one of them gets another target. Deterministic;
// O(replicas x brokers).
func Evacuate(img *Image, node int32, alive, lost func(int32) bool) Evacuation {
	var out Evacuation
	loads, _ := img.loads(alive)
	for _, name := range slices.Sorted(maps.Keys(img.Topics)) {
		t := img.Topics[name]
		if t.Temporary() { // it is deleted when the broker is retired
			continue
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if !slices.Contains(p.Members(), node) {
				continue
			}
			out.Replicas++
			at := slices.IndexFunc(p.Replicas, func(r Replica) bool { return r.Node == node })
			stuck := func(reason string) { out.Stuck = append(out.Stuck, Waiting{name, p.ID, reason}) }
			switch {
			case at < 0:
				out.Moving = append(out.Moving, Waiting{Topic: name, Partition: p.ID})
				for k, r := range p.Replicas {
					if p.Recovery != nil || p.Reassign == nil || !slices.Contains(p.Reassign.Adding, r.ID) || !lost(r.Node) {
						continue
					}
					if to := img.pickTarget(loads, p, r.Node); to != nil {
						out.Again = append(out.Again, p.replaced(t, k, to))
						break // one at a time
					}
				}
			case p.Recovery != nil:
				stuck("it is being recovered after a loss of power")
			case p.Reassign != nil && !slices.Contains(p.Reassign.Adding, p.Replicas[at].ID):
				stuck("another reassignment of it is under way")
			default:
				to := img.pickTarget(loads, p, node)
				if to == nil {
					stuck("every broker that is alive and not drained has a replica of it already")
					out.Nowhere = append(out.Nowhere, out.Stuck[len(out.Stuck)-1])
					continue
				}
				out.Next = append(out.Next, p.replaced(t, at, to))
			}
		}
	}
	return out
}

// replaced is the command that moves the replica at a place to another broker, where it is counted.
func (p *Partition) replaced(t *Topic, at int, to *load) SetReplicas {
	to.replicas++
	nodes := p.Nodes()
	nodes[at] = to.id
	return SetReplicas{Topic: t.ID, Partition: p.ID, Epoch: p.Epoch, Nodes: nodes}
}

// pickTarget of the partition's replica on a broker, rather on one from which none is being taken; nil: there is none.
func (i *Image) pickTarget(loads []load, p *Partition, node int32) *load {
	racks := map[string]int{}
	for _, r := range p.Replicas {
		if b := i.Brokers[r.Node]; b != nil && r.Node != node {
			racks[b.Rack]++
		}
	}
	members := p.Members()
	for _, leaving := range []bool{false, true} {
		var best *load
		for k := range loads {
			l := &loads[k]
			if _, has := p.OnNode(l.id); has || !l.alive || slices.Contains(members, l.id) != leaving {
				continue
			}
			if best == nil || racks[l.rack] < racks[best.rack] || racks[l.rack] == racks[best.rack] && l.replicas < best.replicas {
				best = l
			}
		}
		if best != nil {
			return best
		}
	}
	return nil
}
