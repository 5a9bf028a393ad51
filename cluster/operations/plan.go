package operations

import (
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// DefaultTolerance is the percentage by which the bytes on a broker may differ from the mean.
const DefaultTolerance = 20

// PlanOptions limit a plan.
type PlanOptions struct {
	Topics  []string
	Exclude []int32
	plan.Options
}

// Plan makes a rebalance plan for the cluster as it will be after the reassignments in progress.
func (o *PlanOptions) Plan(v *View) (plan.Plan, error) {
	var brokers []plan.Broker
	for _, n := range v.Nodes {
		excluded := slices.Contains(o.Exclude, n.ID)
		brokers = append(brokers, plan.Broker{ID: n.ID, Rack: n.Rack, Alive: n.Up && !n.Drained && !excluded, Leaving: n.Leaving && !excluded})
	}
	for _, id := range o.Exclude {
		if !slices.ContainsFunc(brokers, func(b plan.Broker) bool { return b.ID == id }) {
			return plan.Plan{}, Invalid("--exclude: there is no broker %d", id)
		}
	}
	seen := map[string]bool{}
	var parts []plan.Partition
	others := map[int32]*plan.Load{} // each broker's load from topics outside the plan
	for i := range v.Partitions {
		p := &v.Partitions[i]
		seen[p.Topic] = true
		if len(o.Topics) > 0 && !slices.Contains(o.Topics, p.Topic) {
			addLoad(others, p)
			continue
		}
		parts = append(parts, plan.Partition{
			Topic: p.Topic, ID: p.Partition, Replicas: p.target(), Bytes: p.Size(),
			// Adding and Removing differ in length while the controller raises the replication factor. The plan must
			// not move such a partition.
			Fixed: p.Leader < 0 || len(p.Adding) != len(p.Removing) || v.temporary[p.Topic],
		})
	}
	for _, t := range o.Topics {
		if !seen[t] {
			return plan.Plan{}, Missing("there is no topic %q", t)
		}
	}
	made := plan.Make(brokers, parts, o.Options)
	for _, loads := range [][]plan.Load{made.Before, made.After} {
		for i := range loads {
			if other := others[loads[i].Broker]; other != nil {
				loads[i].Replicas += other.Replicas
				loads[i].Leaders += other.Leaders
				loads[i].Bytes += other.Bytes
			}
		}
	}
	return made, nil
}

func addLoad(loads map[int32]*plan.Load, p *PartitionState) {
	for i, id := range p.target() {
		if loads[id] == nil {
			loads[id] = &plan.Load{}
		}
		loads[id].Replicas++
		loads[id].Bytes += p.Size()
		if i == 0 {
			loads[id].Leaders++
		}
	}
}

// CostText describes how much the moves copy, and how many of them only reorder replicas.
func CostText(moves []plan.Move) string {
	partitions, replicas, size := costOf(moves)
	var costs []string
	if partitions > 0 {
		costs = append(costs, fmt.Sprintf("%s of %s to copy, %s in total",
			humanize.Plural(replicas, "replica"), humanize.Plural(partitions, "partition"), humanize.Bytes(size)))
	}
	switch turned := len(moves) - partitions; turned {
	case 0:
	case 1:
		costs = append(costs, "1 partition only changes the order of its replicas")
	default:
		costs = append(costs, fmt.Sprintf("%d partitions only change the order of their replicas", turned))
	}
	return strings.Join(costs, "; ")
}

// costOf returns how many partitions and replicas the moves copy, and their size in bytes.
func costOf(moves []plan.Move) (partitions, replicas int, size int64) {
	for _, m := range moves {
		if len(m.Added) > 0 {
			partitions++
			replicas += len(m.Added)
			size += m.Bytes
		}
	}
	return partitions, replicas, size
}

// splitMoves separates the moves that copy data from the moves that only reorder replicas. It sorts the first kind by
// urgency: moves that empty a decommissioned broker come first, followed by moves that spread replicas over racks.
func splitMoves(moves []plan.Move) (copies, orders []plan.Move) {
	urgency := []plan.Reason{plan.Leaving, plan.Racks, plan.Replicas, plan.Leaders, plan.Topics, plan.Bytes}
	for _, m := range moves {
		if len(m.Added) > 0 {
			copies = append(copies, m)
		} else {
			orders = append(orders, m)
		}
	}
	slices.SortStableFunc(copies, func(a, b plan.Move) int {
		return slices.Index(urgency, a.Reasons[0]) - slices.Index(urgency, b.Reasons[0])
	})
	return copies, orders
}
