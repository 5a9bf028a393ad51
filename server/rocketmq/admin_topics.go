package rocketmq

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

const (
	opAlter  = kmsg.ACLOperationAlter
	opDelete = kmsg.ACLOperationDelete

	// partitionsAtOnce limits the leaders that one request asks at the same time.
	partitionsAtOnce = 16
)

// checkTopicSettings refuses the settings of UpdateAndCreateTopic that Balsa cannot apply.
func checkTopicSettings(read, write, perm int64, attributes string) error {
	switch {
	case min(read, write) < 1 || max(read, write) > wire.MaxQueues:
		return refuse(wire.SystemError, "readQueueNums and writeQueueNums must be from 1 to %d", wire.MaxQueues)
	case perm&^(wire.PermInherit|wire.PermRead|wire.PermWrite) != 0:
		return refuse(wire.SystemError, "perm must be 0, 2, 4 or 6")
	}
	for attribute := range strings.SplitSeq(attributes, ",") {
		// Every topic accepts all types of messages.
		if name, _, _ := strings.Cut(strings.TrimLeft(attribute, "+-"), "="); name != "" && name != "message.type" {
			return refuse(wire.SystemError, "the attribute %.100q is not supported; use `balsa topic alter` instead",
				name)
		}
	}
	return nil
}

// updateTopic serves UpdateAndCreateTopic. It creates a topic, adds partitions to it, or limits its use. Only the
// queues for writing can receive messages, so their number applies, and all partitions stay readable.
func (s *Server) updateTopic(r *request) (reply, error) {
	name, queues := r.Text("topic"), r.Int("writeQueueNums")
	perm := r.IntOr("perm", wire.PermRead|wire.PermWrite)
	invalid := checkTopicSettings(r.Int("readQueueNums"), queues, perm, r.Text("attributes"))
	t := r.topic(name)
	right := r.onTopic(opCreate, name)
	if t != nil && int(queues) > len(t.Partitions) {
		right.Operation = opAlter
	}
	// Operators run this request to make a dead-letter queue readable, which it always is. It keeps its one partition.
	derived := strings.HasPrefix(name, wire.RetryPrefix) || strings.HasPrefix(name, wire.DLQPrefix)
	if t == nil && strings.HasPrefix(name, wire.DLQPrefix) {
		queues = 1
	} else if derived {
		right = r.onTopic(opDescribe, name)
	}
	if err := cmp.Or(r.Err(), r.authorize(right), invalid); err != nil {
		return reply{}, err
	}
	if derived && (t != nil || strings.HasPrefix(name, wire.RetryPrefix)) {
		return reply{}, nil
	}

	if err := r.ensureQueues(name, t, int32(queues)); err != nil || derived {
		return reply{}, err
	}
	if t = r.topic(name); t == nil {
		return reply{}, noTopic(name)
	}
	if read := r.Int("readQueueNums"); int(read) != len(t.Partitions) {
		s.log.Warn("all partitions of a topic stay readable, so readQueueNums has no effect",
			"topic", name, "read_queues", read, "partitions", len(t.Partitions))
	}
	return reply{}, r.setTopicAccess(t, int(perm&^wire.PermInherit), int(queues))
}

// ensureQueues creates a topic if t is nil, or adds the partitions that it lacks.
func (r *request) ensureQueues(name string, t *meta.Topic, queues int32) error {
	switch {
	case t == nil:
		if err := checkNewTopic(name); err != nil {
			return err
		}
		return r.session.CreateRocketMQTopic(r.ctx, r.handler.name, name, queues)
	case int(queues) > len(t.Partitions):
		return r.session.GrowRocketMQTopic(r.ctx, r.handler.name, name, t, queues)
	}
	return nil
}

// deleteTopic serves DeleteTopicInBroker.
func (s *Server) deleteTopic(r *request) (reply, error) {
	return reply{}, r.session.DeleteRocketMQTopic(r.ctx, r.handler.name, r.Text("topic"))
}

// deleteRoute serves DeleteTopicInNameServer. It does nothing, because a route ends with its topic.
func (s *Server) deleteRoute(r *request) (reply, error) {
	return reply{}, r.authorize(r.onTopic(opDelete, r.Text("topic")))
}

// describedTopic returns the topic that a request describes. It is nil for a retry topic that does not exist yet.
func (s *Server) describedTopic(r *request, name string) (t *meta.Topic, queues int, err error) {
	if err := r.authorize(r.onTopic(opDescribe, name)); err != nil {
		return nil, 0, err
	}
	if t = r.topic(name); t != nil {
		return t, len(t.Partitions), nil
	}
	if strings.HasPrefix(name, wire.RetryPrefix) {
		return nil, 1, nil
	}
	return nil, 0, noTopic(name)
}

// topicConfig serves GetTopicConfig.
func (s *Server) topicConfig(r *request) (reply, error) {
	name := r.Text("topic")
	t, _, err := s.describedTopic(r, name)
	return reply{body: wire.JSON(describeTopic(name, t))}, err
}

// describeTopic returns the settings of a topic. t is nil for a retry topic that does not exist yet.
func describeTopic(name string, t *meta.Topic) map[string]any {
	q := queuesIn(t, 1)
	return map[string]any{
		"topicName": name, "readQueueNums": q.Read, "writeQueueNums": q.Write, "perm": q.Perm,
		"topicFilterType": "SINGLE_TAG", "topicSysFlag": 0, "order": false, "attributes": map[string]string{},
	}
}

// topicConfigs serves GetAllTopicConfigs.
func (s *Server) topicConfigs(r *request) (reply, error) {
	table := map[string]any{}
	for _, name := range s.topicNames(r) {
		table[name] = describeTopic(name, r.topic(name))
	}
	return reply{body: wire.JSON(map[string]any{"topicConfigTable": table, "dataVersion": noDataVersion})}, nil
}

// systemTopics serves GetSystemTopics and GetBrokerSystemTopics. Tools use these names only to filter other lists.
func (s *Server) systemTopics(*request) (reply, error) {
	names := []string{wire.Cluster, wire.DefaultTopic, wire.ReplyTopic, wire.TraceTopic}
	return reply{body: wire.JSON(map[string]any{"topicList": names})}, nil
}

// topicList serves GetAllTopics and GetTopicsOfCluster.
func (s *Server) topicList(r *request) (reply, error) {
	names := []string{}
	if r.Code == wire.GetAllTopics || r.Text("cluster") == wire.Cluster {
		names = s.topicNames(r)
	}
	return reply{body: wire.JSON(map[string]any{"topicList": names})}, nil
}

// topicNames returns the topics that the client may see. mqadmin finds the consumer groups by their retry topics, so
// the list includes those that do not exist yet.
func (s *Server) topicNames(r *request) []string {
	names := []string{}
	for t := range s.node.Image().Topics() {
		name, visible := r.nameOf(t)
		if visible && len(name) <= wire.MaxTopic && !t.Temporary() && !t.Queue.Forwards() &&
			!t.Queue.RefusesClients() {
			names = append(names, name)
		}
	}
	if !r.public {
		for _, group := range s.groupNames(r, "") {
			names = append(names, wire.RetryPrefix+group)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !r.public && !s.guard.Permits(r.identity, r.onTopic(opDescribe, name))
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// queueTable returns an object with one member for each queue of a topic, whose value the function describe returns.
func (s *Server) queueTable(
	ctx context.Context, name string, queues int, describe func(ctx context.Context, partition int32) (any, error),
) (wire.Object, error) {
	table := make(wire.Object, queues)
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(partitionsAtOnce)
	for i := range int32(queues) {
		all.Go(func() (err error) {
			table[i].Key = wire.MessageQueue{BrokerName: s.settings.BrokerName, QueueID: i, Topic: name}
			table[i].Value, err = describe(ctx, i)
			return err
		})
	}
	return table, all.Wait()
}

// offsetTable returns a body whose only member is a result of queueTable.
func offsetTable(table wire.Object) []byte {
	return wire.JSON(wire.Object{{Key: "offsetTable", Value: table}})
}

// topicStats serves GetTopicStats.
func (s *Server) topicStats(r *request) (reply, error) {
	name := r.Text("topic")
	t, queues, err := s.describedTopic(r, name)
	if err != nil {
		return reply{}, err
	}
	table, err := s.queueTable(r.ctx, name, queues, func(ctx context.Context, partition int32) (any, error) {
		if t == nil {
			return map[string]int64{"minOffset": 0, "maxOffset": 0, "lastUpdateTimestamp": 0}, nil
		}
		log, err := s.logs.Bounds(ctx, meta.PartitionKey{Topic: t.ID, Partition: partition})
		return map[string]int64{
			"minOffset": log.Start, "maxOffset": log.End,
			"lastUpdateTimestamp": max(log.LastTime, 0),
		}, err
	})
	return reply{body: offsetTable(table)}, err
}
