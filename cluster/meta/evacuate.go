package meta

import (
	"cmp"
	"fmt"
	"slices"
)

// Evacuation is what is left to do until a broker holds no replicas.
type Evacuation struct {
	Replicas int           // partitions with a replica on the broker, including those being removed
	Moving   []Waiting     // replicas that are being moved away; Reason is empty
	Next     []SetReplicas // moves that can start, sorted by topic and partition
	Again    []SetReplicas // new targets for moves whose target broker is lost
	Stuck    []Waiting     // moves that cannot start, with the reason
	Nowhere  []Waiting     // the entries of Stuck for which no broker can take the replica
}

// Waiting names a partition and says what it waits for.
type Waiting struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Reason    string `json:"reason,omitempty"`
}

// Evacuate chooses a new broker for each replica on the given broker. The target is alive, is not drained and has no
// replica of the partition. Evacuate prefers the rack with the fewest of the partition's other replicas, then the
// broker with the fewest replicas (counting earlier choices), then the lowest ID. The replication factor and the
// replica's position in the preferred order are kept. Evacuate knows no sizes, so a Replacer makes the final choice for
// the few moves that are about to start.
//
// A replica that is still being added to the given broker gets a new target immediately. So does a move whose target
// broker is reported by the function lost. The result is deterministic, and takes O(replicas x brokers) time.
func Evacuate(img *Image, node int32, alive, lost func(int32) bool) Evacuation {
	var out Evacuation
	loads, _ := img.loads(alive)
	addDisks(loads, nil)
	for t := range img.Topics() {
		if t.Temporary() { // a temporary queue is deleted when the broker is retired
			continue
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if !slices.Contains(p.Members(), node) {
				continue
			}
			out.Replicas++
			at := slices.IndexFunc(p.Replicas, func(r Replica) bool { return r.Node == node })
			stuck := func(reason string) { out.Stuck = append(out.Stuck, Waiting{t.Name, p.ID, reason}) }
			switch {
			case at < 0:
				out.Moving = append(out.Moving, Waiting{Topic: t.Name, Partition: p.ID})
				for k, r := range p.Replicas {
					if p.Recovery != nil || p.Reassign == nil || !slices.Contains(p.Reassign.Adding, r.ID) || !lost(r.Node) {
						continue
					}
					if to := img.pickTarget(loads, p, r.Node, 0); to != nil {
						out.Again = append(out.Again, p.replaced(t, k, to))
						break // redirect one replica of the partition at a time
					}
				}
			case p.Recovery != nil:
				stuck("it is being recovered after a power loss")
			case p.Reassign != nil && !slices.Contains(p.Reassign.Adding, p.Replicas[at].ID):
				stuck("another reassignment of it is under way")
			default:
				to := img.pickTarget(loads, p, node, 0)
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

// replaced returns the command that moves p.Replicas[at] to another broker, and adds the replica to that broker's load.
func (p *Partition) replaced(t *Topic, at int, to *load) SetReplicas {
	to.replicas++
	nodes := p.Nodes()
	nodes[at] = to.id
	return SetReplicas{Topic: t.ID, Partition: p.ID, Epoch: p.Epoch, Nodes: nodes}
}

// pickTarget chooses the broker that takes over the partition's replica on node, or returns nil. Among equally good
// racks, it prefers brokers from which no replica of the partition is being removed. The disk must have room for
// the given bytes.
func (i *Image) pickTarget(loads []load, p *Partition, node int32, bytes int64) *load {
	racks := map[string]int{}
	for _, r := range p.Replicas {
		if b := i.Brokers[r.Node]; b != nil && r.Node != node {
			racks[b.Rack]++
		}
	}
	members := p.Members()
	removing := func(l *load) int {
		if slices.Contains(members, l.id) {
			return 1
		}
		return 0
	}
	var best *load
	for k := range loads {
		l := &loads[k]
		if _, has := p.OnNode(l.id); has || !l.alive || !l.disk.Fits(bytes) {
			continue
		}
		if best == nil || cmp.Or(racks[l.rack]-racks[best.rack], removing(l)-removing(best),
			l.share.Cost(l.replicas)-best.share.Cost(best.replicas)) < 0 {
			best = l
		}
	}
	return best
}

// LeavingReason explains why a move off a leaving broker cannot be cancelled or reverted.
func LeavingReason(broker int32) string {
	return fmt.Sprintf("broker %d is being decommissioned, so its replicas must move; "+
		"to keep them, run balsa cluster decommission %[1]d --cancel", broker)
}
