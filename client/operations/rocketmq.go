package operations

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// TypeRocketMQ is the type of a group of RocketMQ consumers. Kafka's requests show only its offsets, as those of a
// classic group without members.
const TypeRocketMQ = "rocketmq"

// RocketMQGroups returns the RocketMQ consumer groups that the user may describe, by name. It returns none if the broker
// cannot list them, as Apache Kafka and older versions of Balsa cannot.
func RocketMQGroups(ctx context.Context, adm Client) map[string]api.RocketMQGroup {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	all, _ := adm.API().RocketMQGroups(ctx)
	byName := map[string]api.RocketMQGroup{}
	for _, g := range all {
		byName[g.Group] = g
	}
	return byName
}

func rocketMQState(g api.RocketMQGroup) string {
	if len(g.Members) == 0 {
		return stateEmpty
	}
	return stateStable
}

// listRocketMQGroups changes a complete list of Kafka's groups so that it shows the RocketMQ groups. A broadcasting
// group has no offsets, so it must be added.
func listRocketMQGroups(ctx context.Context, adm Client, listed []ListedGroup, groups map[string]api.RocketMQGroup) []ListedGroup {
	known := map[string]bool{}
	for i, l := range listed {
		known[l.Group] = true
		if g, ok := groups[l.Group]; ok && l.Type == typeClassic && l.State == stateEmpty {
			listed[i].Type, listed[i].State = TypeRocketMQ, rocketMQState(g)
		}
	}
	missing := slices.DeleteFunc(sortedKeys(groups), func(name string) bool { return known[name] || len(groups[name].Members) == 0 })
	for name, c := range adm.FindGroupCoordinators(ctx, missing...) {
		listed = append(listed, ListedGroup{Group: name, Type: TypeRocketMQ, State: stateStable, Coordinator: c.NodeID})
	}
	return listed
}

// describeRocketMQGroups adds the RocketMQ members to the groups that Kafka's requests found empty or did not find. It
// removes the failures of the latter.
func describeRocketMQGroups(ctx context.Context, adm Client, states []*GroupState, failures map[string]error) []*GroupState {
	isEmpty := func(s *GroupState) bool { return s.Type == typeClassic && s.State == stateEmpty }
	missing := slices.DeleteFunc(sortedKeys(failures), func(name string) bool { return !NotFound(failures[name]) })
	if len(missing) == 0 && !slices.ContainsFunc(states, isEmpty) {
		return states
	}
	groups := RocketMQGroups(ctx, adm)
	missing = slices.DeleteFunc(missing, func(name string) bool { return len(groups[name].Members) == 0 })
	for name, c := range adm.FindGroupCoordinators(ctx, missing...) {
		delete(failures, name)
		states = append(states, &GroupState{Group: name, Type: typeClassic, State: stateEmpty, Coordinator: c.NodeID})
	}
	for _, s := range states {
		g, ok := groups[s.Group]
		if !ok || !isEmpty(s) {
			continue
		}
		s.Type, s.State, s.Assignor, s.Members = TypeRocketMQ, rocketMQState(g), "clustering", []GroupMember{}
		s.popped = g.Partitions
		if g.Broadcast {
			s.Assignor = "broadcasting"
		}
		for _, m := range g.Members {
			topics := slices.DeleteFunc(m.Topics, func(topic string) bool { return strings.HasPrefix(topic, api.RetryPrefix) })
			s.Members = append(s.Members, GroupMember{
				Member: m.Client, Client: m.Client, Host: m.Host, Partitions: map[string][]int32{}, Topics: topics,
			})
		}
	}
	return states
}

// AddBacklog sets s.Backlog if s is a RocketMQ group. It leaves the field nil if the user may not describe the group's
// queues.
func AddBacklog(ctx context.Context, adm Client, s *GroupState) error {
	if s.Type != TypeRocketMQ {
		return nil
	}

	// The queues are in the virtual host that the client has entered, or else in that of the group's stored name.
	vhost, group := meta.SplitQualified(s.Group)
	if vhost == meta.DefaultVHost && adm.Kafka != nil {
		id, _ := adm.Kafka.OptValue(kgo.ClientID).(string)
		vhost = meta.QualifierOf(id)
	}
	var b api.GroupBacklog
	for prefix, count := range map[string]*int64{api.RetryDelayPrefix: &b.Retrying, api.DeadLetterPrefix: &b.DeadLetters} {
		var queue struct{ Messages int64 }
		switch err := adm.API().Get(ctx, api.Path("queues", vhost, prefix+group), &queue); {
		case api.HasStatus(err, http.StatusUnauthorized), api.HasStatus(err, http.StatusForbidden):
			return nil
		case err != nil && !api.HasStatus(err, http.StatusNotFound): // A queue exists only after its first message.
			return err
		}
		*count = queue.Messages
	}
	for _, p := range s.popped {
		b.Invisible = new(*cmp.Or(b.Invisible, new(int64)) + p.Invisible)
	}
	s.Backlog = &b
	return nil
}

// excludeAcknowledged corrects the lag of a group that has acknowledged messages beyond its committed offsets. It
// ignores the counts for an offset that was reset, because the leader may not know of that yet.
func (s *GroupState) excludeAcknowledged() {
	type key struct {
		topic     string
		partition int32
	}
	counted := map[key]*api.PopPartition{}
	for i, p := range s.popped {
		counted[key{p.Topic, p.Partition}] = &s.popped[i]
	}

	for i := range s.Lag.Partitions {
		row := &s.Lag.Partitions[i]
		if p, known := counted[key{row.Topic, row.Partition}]; known && row.anchored {
			row.Lag = &p.Lag
		} else if known {
			p.Invisible = 0
		}
	}
}
