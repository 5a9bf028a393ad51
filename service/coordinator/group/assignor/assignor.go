// Package assignor has the server-side partition assignors of KIP-848 consumer groups, and the task assignor of streams
// groups.
//
// The assignors are deterministic: the same Spec gives the same Assignment on every broker. They ignore racks, as
// Apache Kafka's do since 4.0.
package assignor

import (
	"cmp"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/boolean"
)

// TopicID is the UUID of a topic.
type TopicID = [16]byte

// Partitions maps topics to partition numbers. Each list is sorted, free of duplicates and not empty.
type Partitions map[TopicID][]int32

// Member is one member of the group as an assignor sees it.
type Member struct {
	ID string
	// InstanceID identifies a static member, and is empty for a dynamic member. Members are sorted by InstanceID, so
	// that a static member gets the same partitions when it returns with a new member id.
	InstanceID string
	// Topics are the topics that the member is subscribed to, in any order. Topics that Spec.Topics lacks are ignored.
	Topics []TopicID
	// Current is the member's previous assignment. A partition in it is ignored if its topic was deleted or is no
	// longer subscribed, or if a member that sorts earlier also has it.
	Current Partitions
}

// Spec is the input of an assignor.
type Spec struct {
	Members []Member
	Topics  map[TopicID]int32 // topic -> number of partitions
}

// Assignment maps every member of the Spec to its partitions, which may be none.
type Assignment map[string]Partitions

// Assign is an assignor. It gives every partition of a subscribed topic to exactly one subscriber.
type Assign func(Spec) Assignment

// Default is the assignor of a group whose members name none.
const Default = "uniform"

// ByName maps the valid values of ServerAssignor in ConsumerGroupHeartbeat to the assignors.
var ByName = map[string]Assign{"uniform": Uniform, "range": Range}

// Names lists the assignors, the default one first.
func Names() []string {
	rest := slices.DeleteFunc(slices.Sorted(maps.Keys(ByName)), func(n string) bool { return n == Default })
	return append([]string{Default}, rest...)
}

// problem is a Spec in which members and topics are indexes into deterministically sorted lists.
type problem struct {
	members []Member
	topics  []TopicID
	count   []int32 // partitions per topic
	// subscribed lists each member's topics, and subscribers lists each topic's members. Both are in ascending order.
	subscribed  [][]int
	subscribers [][]int
	// owner[topic][partition] is the member that has the partition, or -1.
	owner [][]int
}

// newProblem sorts members and topics, and keeps the valid part of the current assignment.
func newProblem(spec Spec) *problem {
	p := &problem{members: slices.Clone(spec.Members)}
	slices.SortFunc(p.members, func(a, b Member) int {
		// Static members first, as the range assignor of the Java client orders them.
		return cmp.Or(cmp.Compare(boolean.Number[int](a.InstanceID == ""), boolean.Number[int](b.InstanceID == "")),
			cmp.Compare(a.InstanceID, b.InstanceID), cmp.Compare(a.ID, b.ID))
	})
	index := map[TopicID]int{}
	for _, m := range p.members {
		for _, id := range m.Topics {
			if _, known := index[id]; !known && spec.Topics[id] > 0 {
				index[id] = 0
				p.topics = append(p.topics, id)
			}
		}
	}
	slices.SortFunc(p.topics, func(a, b TopicID) int { return slices.Compare(a[:], b[:]) })
	p.count, p.owner = make([]int32, len(p.topics)), make([][]int, len(p.topics))
	for t, id := range p.topics {
		index[id], p.count[t] = t, spec.Topics[id]
		p.owner[t] = slices.Repeat([]int{-1}, int(p.count[t]))
	}
	p.subscribed, p.subscribers = make([][]int, len(p.members)), make([][]int, len(p.topics))
	for m, member := range p.members {
		for _, id := range member.Topics {
			if t, known := index[id]; known {
				p.subscribed[m] = append(p.subscribed[m], t)
			}
		}
		slices.Sort(p.subscribed[m])
		p.subscribed[m] = slices.Compact(p.subscribed[m])
		for _, t := range p.subscribed[m] {
			p.subscribers[t] = append(p.subscribers[t], m)
			for _, n := range member.Current[p.topics[t]] {
				if n >= 0 && n < p.count[t] && p.owner[t][n] < 0 {
					p.owner[t][n] = m
				}
			}
		}
	}
	return p
}

// assignment converts the owners to an Assignment.
func (p *problem) assignment() Assignment {
	out := make(Assignment, len(p.members))
	for _, m := range p.members {
		out[m.ID] = Partitions{}
	}
	for t, owners := range p.owner {
		for n, m := range owners {
			if m >= 0 {
				of := out[p.members[m].ID]
				of[p.topics[t]] = append(of[p.topics[t]], int32(n))
			}
		}
	}
	return out
}
