package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// ownGroups returns the consumer groups that are connected to this broker, and those that it coordinates and that have
// no Kafka members. If the name of a topic is given, it returns only the groups that read this topic. The name has the
// qualifier of the client's space. The result may have the groups of other spaces.
func (s *Server) ownGroups(_ context.Context, topic string) (groups []string, _ error) {
	space, name := s.spaceOf(topic)
	subscribes := func(sub wire.Subscription) bool { return sub.Topic == name }
	for _, group := range s.members.ConsumerGroups() {
		for _, m := range s.members.Consumers(group) {
			if name == "" || slices.ContainsFunc(m.Subscriptions, subscribes) {
				groups = append(groups, group)
				break
			}
		}
	}
	t := space.RocketMQTopic(s.node.Image(), name)
	for g := range s.o.Committed(nil) {
		for p := range g.Offsets {
			if g.Members == 0 && (name == "" || (t != nil && p.Topic == t.Name)) {
				groups = append(groups, g.Group)
				break
			}
		}
	}
	return groups, nil
}

// groupNames joins ownGroups of all brokers, and leaves out the groups that the client may not see.
func (s *Server) groupNames(r *request, topic string) []string {
	groups := []string{}
	for _, some := range callAll(r.ctx, s, methodGroups, r.stored(topic)) {
		for _, group := range some {
			if r.owns(group) {
				groups = append(groups, meta.PlainName(group))
			}
		}
	}
	if topic == "" { // a group that an administrator has created has only its retry topic
		for t := range s.node.Image().Topics() {
			if name := topology.Name(t); isRetryTopic(t) && r.topic(name) == t {
				groups = append(groups, strings.TrimPrefix(name, wire.RetryPrefix))
			}
		}
	}
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group string) bool {
		return !s.guard.Permits(r.identity, r.onGroup(opDescribe, group))
	})
}

// groupList serves GetSubscriptionGroups.
func (s *Server) groupList(r *request) (reply, error) {
	table := map[string]wire.GroupConfig{}
	for _, group := range s.groupNames(r, "") {
		table[group] = r.describeGroup(group)
	}
	return reply{body: wire.JSON(map[string]any{"subscriptionGroupTable": table, "dataVersion": noDataVersion})}, nil
}

// noDataVersion is the version of the lists of topics and groups, which only RocketMQ's own brokers compare.
var noDataVersion = map[string]int{"counter": 0, "timestamp": 0}

// groupConfig serves GetSubscriptionGroup. Groups need no creation, so every name has settings.
func (s *Server) groupConfig(r *request) (reply, error) {
	group := r.Text("group")
	err := cmp.Or(checkGroup(group), r.authorize(r.onGroup(opDescribe, group)))
	return reply{body: wire.JSON(r.describeGroup(group))}, err
}

// topicGroups serves QueryTopicConsumers.
func (s *Server) topicGroups(r *request) (reply, error) {
	name := r.Text("topic")
	if _, _, err := s.describedTopic(r, name); err != nil {
		return reply{}, err
	}
	return reply{body: wire.JSON(map[string]any{"groupList": s.groupNames(r, name)})}, nil
}

// updateGroup serves UpdateSubscriptionGroup. It refuses the settings that would have an effect in RocketMQ, and have
// none here. It creates the retry topic, by which lists and resets know a group that has never had a consumer.
func (s *Server) updateGroup(r *request) (reply, error) {
	want := wire.DefaultGroupConfig("")
	c := want
	if err := wire.ReadJSON(r.Body, &c); err != nil {
		return reply{}, err
	}
	if err := cmp.Or(checkGroup(c.Name), r.authorize(r.onGroup(opRead, c.Name))); err != nil {
		return reply{}, err
	}
	if !c.Consumes || !c.NotifyMembers || c.RetryQueues != want.RetryQueues {
		return reply{}, refuse(wire.SystemError, "Balsa accepts only the default values of consumeEnable, "+
			"notifyConsumerIdsChangedEnable and retryQueueNums")
	}
	if err := r.setGroup(&c); err != nil {
		return reply{}, err
	}
	retries := r.onTopic(opWrite, wire.RetryPrefix+c.Name)
	valid := checkOwner(c.Name) == nil && len(retries.Name) <= wire.MaxTopic
	if !valid || !s.guard.Permits(r.identity, retries) {
		return reply{}, nil // the group can still consume
	}
	return reply{}, r.session.ForGroup(c.Name).EnsureRetryTopic(r.ctx, r.handler.name, c.Name)
}

// askGroup sends a request to the coordinator of a group until the function code finds no retriable error in the
// response.
func askGroup[R kmsg.Response](
	ctx context.Context, s *Server, group string, request kmsg.Request, code func(R) int16,
) (response R, err error) {
	if err := s.offsets.Flush(ctx, group); err != nil {
		return response, err
	}
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}); ; {
		answer, err := s.offsets.Ask(ctx, group, request)
		if err == nil {
			response = answer.(R)
			if err = kerr.ErrorForCode(code(response)); !kerr.IsRetriable(err) {
				return response, err
			}
		}
		if pause.Wait(ctx) != nil {
			return response, err
		}
	}
}

// deleteGroup serves DeleteSubscriptionGroup. A group consists only of its offsets, which it deletes on request.
func (s *Server) deleteGroup(r *request) (reply, error) {
	group := r.Text("groupName")
	if err := checkGroup(group); err != nil {
		return reply{}, err
	}

	// Without one of these fields, which are its names in versions 5 and 4, the request changes nothing.
	deletes := r.Bool("cleanOffset") || r.Bool("removeOffset")
	admin := r.session.Admin(gateway.Request{Name: r.handler.name, DryRun: !deletes})
	err := admin.DeleteGroups(r.ctx, []string{r.stored(group)}, func(groups []string) []error {
		request := &kmsg.DeleteGroupsRequest{Version: 2, Groups: groups}
		_, err := askGroup(r.ctx, s, groups[0], request, func(deleted *kmsg.DeleteGroupsResponse) int16 {
			if len(deleted.Groups) != 1 {
				return kerr.UnknownServerError.Code
			}
			return deleted.Groups[0].ErrorCode
		})
		return []error{err}
	})[0]

	switch {
	case errors.Is(err, kerr.GroupIDNotFound):
		return reply{}, nil
	case errors.Is(err, kerr.NonEmptyGroup):
		return reply{}, refuse(wire.SystemError, "a group of Kafka clients has the same name, and has members")
	}
	return reply{}, err
}

// committedOffsets returns all offsets of a group, by the names that clients use for the topics.
func (s *Server) committedOffsets(r *request, group string) (map[string]map[int32]int64, error) {
	stored := r.stored(group)
	fetched, err := askGroup(r.ctx, s, stored, &kmsg.OffsetFetchRequest{Version: 7, Group: stored},
		func(fetched *kmsg.OffsetFetchResponse) int16 { return fetched.ErrorCode })
	if err != nil {
		return nil, err
	}
	all := map[string]map[int32]int64{}
	for _, topic := range fetched.Topics {
		t := s.node.Image().Topic(topic.Topic)
		if t == nil {
			continue
		}
		name, visible := r.nameOf(t)
		if !visible {
			continue
		}
		offsets := map[int32]int64{}
		for _, p := range topic.Partitions {
			if p.Offset >= 0 {
				offsets[p.Partition] = p.Offset
			}
		}
		all[name] = offsets
	}
	return all, nil
}
