package rocketmq

import (
	"context"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// topic returns the topic, stream or queue that the client knows by a name, or nil. The names are those of its virtual
// host, which may contain the characters % and |.
func (r *request) topic(name string) *meta.Topic {
	return r.space().RocketMQTopic(r.conn.s.node.Image(), name)
}

// nameOf is the inverse of topic. It returns false if the client has no name for the topic.
func (r *request) nameOf(t *meta.Topic) (string, bool) {
	return r.space().RocketMQName(r.conn.s.node.Image(), t)
}

// partition returns a partition that a request names.
func (r *request) partition(name string, number int64) (*meta.Topic, meta.PartitionKey, error) {
	t := r.topic(name)
	switch {
	case t == nil:
		return nil, meta.PartitionKey{}, noTopic(name)
	case number < 0 || number >= int64(len(t.Partitions)):
		return nil, meta.PartitionKey{}, refuse(wire.SystemError, "the topic %.200q has no queue %d", name, number)
	}
	return t, meta.PartitionKey{Topic: t.ID, Partition: int32(number)}, nil
}

// awaitsFirstRetry reports whether a request names the queue of a retry topic that does not exist yet. Such a queue
// reads as empty.
func (r *request) awaitsFirstRetry(name string, number int64) bool {
	return number == 0 && strings.HasPrefix(name, wire.RetryPrefix) && r.topic(name) == nil
}

// checkNewTopic refuses a name that a client may not give to a new topic.
func checkNewTopic(name string) error {
	valid := func(c rune) bool {
		return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
			strings.ContainsRune("%|_-.", c)
	}
	if name == "" || len(name) > wire.MaxTopic || strings.ContainsFunc(name, func(c rune) bool { return !valid(c) }) {
		return refuse(wire.MessageIllegal, "the name of a topic has 1 to %d letters, digits and characters of %%|_-.",
			wire.MaxTopic)
	}
	if meta.IsReservedForRocketMQ(name) {
		return refuse(wire.NoPermission, "the topic name %q is reserved", name)
	}
	return nil
}

// currentTopic is like topic for a send or a pull, which may run without the metadata lease. It waits for the lease if
// the partition is unknown, because a client that is told so resets its offset or creates the topic.
func (r *request) currentTopic(ctx context.Context, name string, partition int64) (*meta.Topic, error) {
	if t := r.topic(name); t != nil && partition < int64(len(t.Partitions)) {
		return t, nil
	}
	err := r.conn.s.o.Gateway.AwaitLease(ctx)
	return r.topic(name), err
}
