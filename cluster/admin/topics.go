package admin

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// This file has the checks that apply to the topics of clients, but not to those that brokers create or restore.

// ErrNoSuchTopic refuses a change of a missing topic, in Kafka's words.
var ErrNoSuchTopic = refuse(kerr.UnknownTopicOrPartition, "This server does not host this topic-partition.")

// RefuseInternal is the error for a client that would change an internal topic.
func RefuseInternal(name string) error {
	return refuse(kerr.InvalidTopicException, "%s is an internal topic.", name)
}

func refuse(code *kerr.Error, format string, args ...any) error {
	return &meta.Error{Code: code.Code, Message: fmt.Sprintf(format, args...)}
}

// CheckForClient refuses a topic that a client may not create. Admin.CreateTopics makes the other checks.
func (s *TopicSpec) CheckForClient(img *meta.Image, b *config.Broker) error {
	if meta.IsInternalTopic(s.Name) {
		return RefuseInternal(s.Name)
	}
	if err := meta.ValidateStoredName(s.Name); err != nil {
		return err
	}
	if err := config.ValidateTopic(s.Configs, b); err != nil {
		return invalidConfig(err)
	}

	// If AMQP clients already use the name of a new queue or stream for a topic, the queue would receive its messages.
	q, _ := meta.ParseQueue(s.Name, s.Configs) // a malformed setting is refused when the topic is created
	if q == nil {
		return nil
	}
	if t := img.Queue(q.VHost, q.Name); t != nil && t.Queue == nil && t.Name != s.Name {
		return refuse(kerr.InvalidConfig, "The queue name '%s' is taken: AMQP clients use it for the topic %s.",
			q.Name, t.Name)
	}
	return nil
}

// PartitionCount returns how many partitions the topic would have, or 0 if that number is invalid.
func (s *TopicSpec) PartitionCount(b *config.Broker) int32 {
	switch {
	case len(s.Assignment) > 0:
		return int32(len(s.Assignment))
	case s.Partitions == -1:
		return b.NumPartitions()
	}
	return max(0, s.Partitions)
}
