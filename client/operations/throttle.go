package operations

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/units"
)

// Throttle lists the replicas and brokers to which a reassignment throttle applies. As in kafka-reassign-partitions.sh,
// each topic gets two lists of throttled replicas: existing replicas are in the leader list, and new replicas are in
// the follower list. Every broker that hosts any of these replicas gets a rate limit.
type Throttle struct {
	leaders, followers map[string][]string // by topic; each entry has the form PARTITION:BROKER
	Brokers            []int32
	running            Reassignments
	// whole lists the topics that need "*", because the end of a running move would remove the entries for the next.
	whole map[string]bool
}

// ThrottleOf returns the throttle for a plan and for the reassignments in progress.
func ThrottleOf(plan []Move, now Reassignments) Throttle {
	t := Throttle{leaders: map[string][]string{}, followers: map[string][]string{}, running: now}
	t.whole = map[string]bool{}
	add := func(topic string, part int32, from, to []int32) {
		for _, node := range from {
			t.leaders[topic] = append(t.leaders[topic], replicaName(part, node))
		}
		for _, node := range to {
			t.followers[topic] = append(t.followers[topic], replicaName(part, node))
		}
		t.Brokers = append(append(t.Brokers, from...), to...)
	}
	planned := map[string]bool{}
	for _, m := range plan {
		if m.To == nil {
			continue
		}
		planned[m.Name()] = true
		t.whole[m.Topic] = t.whole[m.Topic] || m.queued
		coming := now[m.Name()].AddingReplicas
		stay := except(m.From, coming)
		come := except(m.To, stay)
		if len(come) > 0 {
			add(m.Topic, m.Partition, stay, come)
		}
	}
	for name, p := range now {
		topic, _, _ := strings.Cut(name, ":")
		if planned[name] || len(p.AddingReplicas) == 0 {
			continue
		}
		add(topic, p.Partition, except(p.Replicas, p.AddingReplicas), p.AddingReplicas)
	}
	slices.Sort(t.Brokers)
	t.Brokers = slices.Compact(t.Brokers)
	for _, lists := range []map[string][]string{t.leaders, t.followers} {
		for _, l := range lists {
			slices.Sort(l)
		}
	}
	return t
}

// maxListBytes bounds a list of throttled replicas. A longer list becomes "*", which means all replicas.
const maxListBytes = math.MaxInt16

func listOf(replicas []string) string {
	if s := strings.Join(replicas, ","); len(s) <= maxListBytes {
		return s
	}
	return "*"
}

// ThrottleOfRunning returns the throttle for the reassignments in progress.
func ThrottleOfRunning(ctx context.Context, adm Client) (Throttle, error) {
	running, err := requireReassignments(ctx, adm)
	return ThrottleOf(nil, running), err
}

var listSettings = []string{config.LeaderThrottledReplicas, config.FollowerThrottledReplicas}

// listsOf returns a topic's entries in the order of listSettings.
func (t Throttle) listsOf(topic string) [2][]string {
	return [2][]string{t.leaders[topic], t.followers[topic]}
}

func replicaName(partition, broker int32) string { return fmt.Sprintf("%d:%d", partition, broker) }

// replicaList holds the entries of a list of throttled replicas.
type replicaList map[string]bool

func parseReplicaList(value *string) replicaList {
	list := replicaList{}
	for entry := range strings.FieldsSeq(strings.ReplaceAll(TextOf(value), ",", " ")) {
		list[entry] = true
	}
	return list
}

func (l replicaList) has(replica string) bool { return l["*"] || l[replica] }

// listChange changes one topic's lists of throttled replicas.
type listChange struct {
	topic    string
	required bool // a missing topic is an error
	keepsAll bool // a list was "*" already, and stays so
	configs  []kmsg.IncrementalAlterConfigsRequestResourceConfig
}

func (c *listChange) add(op kmsg.IncrementalAlterConfigOp, name string, value *string) {
	c.configs = append(c.configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Op: op, Name: name, Value: value})
}

// listChanges returns the changes that add the throttled replicas to their topics' lists. Existing entries stay,
// because they may belong to a decommission whose moves have not started. The result undo restores the lists that
// are new or become "*". Balsa's controller never removes "*", and Apache Kafka removes nothing.
func (t Throttle) listChanges(ctx context.Context, adm Client) (changes, undo []listChange, err error) {
	topics := sortedKeys(t.followers)
	settings, err := readSettings(ctx, adm, kmsg.ConfigResourceTypeTopic, topics, listSettings...)
	if err != nil {
		return nil, nil, err
	}
	for _, topic := range topics {
		change, back := listChange{topic: topic, required: true}, listChange{topic: topic}
		for i, wanted := range t.listsOf(topic) {
			name := listSettings[i]
			value := settings[topic][name].Value
			current := parseReplicaList(value)
			missing := slices.DeleteFunc(slices.Clone(wanted), current.has)
			back.keepsAll = back.keepsAll || current["*"]
			if current["*"] || len(wanted) == 0 {
				continue
			}
			fits := !t.whole[topic] && listOf(append(missing, sortedKeys(current)...)) != "*"
			if fits { // Send the existing entries too, because the broker that reported them may be out of date.
				change.add(kmsg.IncrementalAlterConfigOpAppend, name, new(listOf(wanted)))
			} else {
				change.add(kmsg.IncrementalAlterConfigOpSet, name, new("*"))
			}
			if len(current) == 0 {
				back.add(kmsg.IncrementalAlterConfigOpDelete, name, nil)
			} else if !fits {
				back.add(kmsg.IncrementalAlterConfigOpSet, name, value)
			}
		}
		changes = append(changes, change)
		if len(back.configs) > 0 || back.keepsAll {
			undo = append(undo, back)
		}
	}
	return changes, undo, nil
}

// forget removes the partitions of rejected moves from their topics' lists, unless they were already moving.
func (t Throttle) forget(ctx context.Context, adm Client, rejected []Move) error {
	unused := map[string]bool{}
	for _, m := range rejected {
		_, moving := t.running[m.Name()]
		unused[m.Name()] = !moving
	}
	var changes []listChange
	for _, topic := range topicsOfMoves(rejected) {
		change := listChange{topic: topic}
		for i, entries := range t.listsOf(topic) {
			list := listOf(slices.DeleteFunc(slices.Clone(entries), func(entry string) bool {
				partition, _, _ := strings.Cut(entry, ":")
				return !unused[topic+":"+partition]
			}))
			if list != "" && list != "*" {
				change.add(kmsg.IncrementalAlterConfigOpSubtract, listSettings[i], &list)
			}
		}
		changes = append(changes, change)
	}
	return alterLists(ctx, adm, changes, false)
}

// alterLists applies the changes, or only validates them.
func alterLists(ctx context.Context, adm Client, changes []listChange, validateOnly bool) error {
	const atOnce = 25 // topics with two full lists that fit into a request
	changes = slices.DeleteFunc(slices.Clone(changes), func(c listChange) bool { return len(c.configs) == 0 })
	var failures []error
	for some := range slices.Chunk(changes, atOnce) {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.ValidateOnly = validateOnly
		required := map[string]bool{}
		for _, c := range some {
			required[c.topic] = c.required
			req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.topic, Configs: c.configs,
			})
		}
		resp, err := req.RequestWith(ctx, adm.Kafka)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil && (required[r.ResourceName] || !NotFound(err)) {
				failures = append(failures, BrokerError("settings of "+r.ResourceName, err, TextOf(r.ErrorMessage)))
			}
		}
	}
	return joinFirst(failures)
}

// RemoveThrottle removes the lists of throttled replicas from all topics, and the rate limits from all brokers. It
// returns the number of topics that had such lists, and the IDs of the brokers.
func RemoveThrottle(ctx context.Context, adm Client, validateOnly bool) (topics int, brokers []int32, err error) {
	details, err := adm.ListTopicsWithInternal(ctx)
	if err != nil {
		return 0, nil, err
	}
	settings, err := readSettings(ctx, adm, kmsg.ConfigResourceTypeTopic, details.Names(), listSettings...)
	if err != nil {
		return 0, nil, err
	}
	var changes []listChange
	for _, topic := range sortedKeys(settings) {
		change := listChange{topic: topic}
		for _, name := range listSettings {
			if settings[topic][name].Source == kmsg.ConfigSourceDynamicTopicConfig {
				change.add(kmsg.IncrementalAlterConfigOpDelete, name, nil)
			}
		}
		if len(change.configs) > 0 {
			changes = append(changes, change)
		}
	}
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return 0, nil, err
	}
	for _, n := range v.Nodes {
		brokers = append(brokers, n.ID)
	}
	return len(changes), brokers, errors.Join(
		alterLists(ctx, adm, changes, validateOnly), alterRates(ctx, adm, brokers, ownRates(nil), validateOnly))
}

// ParseRate parses 50MB, 50MB/s, 20MiB or a number of bytes per second.
func ParseRate(s string) (int64, error) {
	n, err := units.Size(strings.TrimSuffix(s, "/s"))
	if err != nil || n < 1 || n > 1<<50 {
		return 0, Invalid("--throttle: %q is not a rate such as 50MB (per second)", s)
	}
	return n, nil
}
