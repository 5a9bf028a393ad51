package operations

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// DefaultTolerance is the percentage by which the bytes or the traffic of a broker may differ from the mean.
const DefaultTolerance = 20

// PlanOptions limit a plan.
type PlanOptions struct {
	Topics  []string // names or patterns; Review replaces the patterns
	Regex   bool
	Exclude []int32
	Measure time.Duration // how long Review measures the traffic; 0 ignores it
	plan.Options

	rates traffic // the result, which later plans reuse
}

// Plan makes a rebalance plan for the cluster as it will be after the reassignments in progress.
func (o *PlanOptions) Plan(v *View) (plan.Plan, error) {
	for _, id := range o.Exclude {
		if v.node(id) == nil {
			return plan.Plan{}, Invalid("--exclude: there is no broker %d", id)
		}
	}
	seen := map[string]bool{}
	for i := range v.Partitions {
		seen[v.Partitions[i].Topic] = true
	}
	for _, t := range o.Topics {
		if !seen[t] {
			return plan.Plan{}, Missing("there is no topic %q", t)
		}
	}
	return o.planExisting(v), nil
}

// selection returns a function that reports whether a topic is part of the plan.
func (o *PlanOptions) selection() func(topic string) bool {
	named := map[string]bool{}
	for _, topic := range o.Topics {
		named[topic] = true
	}
	return func(topic string) bool { return len(named) == 0 || named[topic] }
}

// planExisting is Plan, but ignores the named topics and brokers that no longer exist.
func (o *PlanOptions) planExisting(v *View) plan.Plan {
	var brokers []plan.Broker
	disks := v.plannedDisks()
	for _, n := range v.Nodes {
		excluded := slices.Contains(o.Exclude, n.ID)
		brokers = append(brokers, plan.Broker{
			ID: n.ID, Rack: n.Rack, Alive: n.Up && !n.Drained && !excluded, Leaving: n.Leaving && !excluded,
			Disk: disks[n.ID],
		})
	}
	var parts, others []plan.Partition
	selected := o.selection()
	for i := range v.Partitions {
		s := &v.Partitions[i]
		p, rate := s.forPlanner(), o.rates[s.Name()]
		p.Written, p.Read = rate.Written, rate.Read
		// Adding and Removing differ in length while the controller raises the replication factor. The plan must not
		// move such a partition.
		p.Fixed = s.Leader < 0 || len(s.Adding) != len(s.Removing) || v.temporary[s.Topic]
		if selected(s.Topic) {
			parts = append(parts, p)
		} else {
			others = append(others, p)
		}
	}
	made := plan.Make(brokers, parts, o.Options)
	addLoads(made.Before, others)
	addLoads(made.After, others)
	markDown(made.Before, v)
	markDown(made.After, v)
	return made
}

// markDown marks the brokers that are down. They have no traffic, because others lead their partitions.
func markDown(loads []plan.Load, v *View) {
	for i := range loads {
		l := &loads[i]
		l.Down = v.isDown(l.Broker)
		if l.Down && l.Traffic != nil {
			l.Traffic = &plan.Rates{}
		}
	}
}

func addLoads(loads []plan.Load, parts []plan.Partition) {
	for i := range loads {
		for k := range parts {
			if position := slices.Index(parts[k].Replicas, loads[i].Broker); position >= 0 {
				loads[i].Add(&parts[k], position == 0)
			}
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
	urgency := func(m plan.Move) int {
		order := []plan.Reason{
			plan.Leaving, plan.Racks, plan.Traffic, plan.Replicas, plan.Leaders, plan.Topics, plan.Bytes,
		}
		return slices.IndexFunc(order, func(r plan.Reason) bool { return slices.Contains(m.Reasons, r) })
	}
	for _, m := range moves {
		if len(m.Added) > 0 {
			copies = append(copies, m)
		} else {
			orders = append(orders, m)
		}
	}
	slices.SortStableFunc(copies, func(a, b plan.Move) int { return urgency(a) - urgency(b) })
	return copies, orders
}
