package operations

import (
	"context"
	"errors"
	"maps"
	"slices"
)

// TopicGroup is a group that reads a topic: it has offsets in the topic, a member has been assigned a partition of it,
// or its members have it as an input of their topology.
type TopicGroup struct {
	Group   string `json:"group"`
	Type    string `json:"type"`
	State   string `json:"state"`
	Members int    `json:"members"` // the number of members that are assigned a partition of the topic
	Lag     *int64 `json:"lag"`     // the lag in this topic; nil if it is unknown for every partition
	// Unknown counts the partitions of the topic that Lag leaves out, because their lag is unknown.
	Unknown int `json:"unknown_partitions,omitempty"`
}

// GroupsOfTopic returns the groups that read a topic, sorted by name. With an error it still returns the groups that
// could be described.
func GroupsOfTopic(ctx context.Context, adm Client, topic string) ([]TopicGroup, error) {
	byTopic, err := GroupsOfTopics(ctx, adm, topic)
	return byTopic[topic], err
}

// GroupsOfTopics returns the groups that read each of the topics. The Kafka protocol has no request for this, so it
// describes every group that the user may see.
func GroupsOfTopics(ctx context.Context, adm Client, topics ...string) (map[string][]TopicGroup, error) {
	byTopic := map[string][]TopicGroup{}
	for _, topic := range topics {
		byTopic[topic] = []TopicGroup{}
	}
	listed, err := ListGroups(ctx, adm, nil, nil)
	problems := []error{err}
	var names []string
	for _, g := range listed {
		names = append(names, g.Group)
	}
	states, failures := DescribeGroups(ctx, adm, slices.Compact(names)...)
	if len(states) > 0 {
		maps.Copy(failures, LagsOf(ctx, adm, states))
	}
	for _, name := range sortedKeys(failures) {
		// A group may have been deleted meanwhile, and a user may be allowed to list groups without describing them.
		if err := failures[name]; !NotFound(err) && !Refused(err) {
			problems = append(problems, err)
		}
	}
	for _, s := range states {
		for topic, g := range topicsOfGroup(s) {
			if list, wanted := byTopic[topic]; wanted {
				byTopic[topic] = append(list, *g)
			}
		}
	}
	return byTopic, errors.Join(problems...)
}

// topicsOfGroup summarises a group for each topic that it reads.
func topicsOfGroup(s *GroupState) map[string]*TopicGroup {
	topics := map[string]*TopicGroup{}
	of := func(topic string) *TopicGroup {
		if topics[topic] == nil {
			topics[topic] = &TopicGroup{Group: s.Group, Type: s.Type, State: s.State}
		}
		return topics[topic]
	}
	for _, m := range s.Members {
		for _, topic := range m.Topics {
			of(topic).Members++
		}
		for topic, partitions := range m.Partitions {
			if len(partitions) > 0 {
				of(topic).Members++
			}
		}
	}
	if len(s.Members) > 0 {
		for _, sub := range s.Topology { // a streams group that is not ready has no tasks
			for _, topic := range sub.Inputs() {
				of(topic)
			}
		}
	}
	if s.Lag == nil {
		return topics
	}
	for _, p := range s.Lag.Partitions {
		g := of(p.Topic)
		switch {
		case p.Lag == nil:
			g.Unknown++
		case g.Lag == nil:
			g.Lag = new(*p.Lag)
		default:
			*g.Lag += *p.Lag
		}
	}
	return topics
}
