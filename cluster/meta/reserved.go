package meta

import (
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/protocol/rocketmq"
)

// This file has the names that clients cannot give to new topics and queues. Each protocol keeps the names that its own
// brokers allow, so the sets differ.

// IsInternalTopic reports whether a name is reserved for a topic that the brokers create on first use. Clients may read
// such a topic, but may not write to it, create it or delete it. Nor may they add partitions, because the partition
// count determines each key's coordinator. __cluster_metadata does not exist in Balsa, but tools would mistake such a
// topic for Kafka's metadata log.
func IsInternalTopic(name string) bool {
	switch name {
	case "__consumer_offsets", "__transaction_state", "__queue_locks", "__cluster_metadata":
		return true
	}
	return false
}

// ReservedPrefix begins the names of the queues and exchanges that AMQP reserves for the broker.
const ReservedPrefix = "amq."

var rocketMQReservedPrefixes = []string{
	rocketmq.RetryPrefix, rocketmq.HalfPrefix, rocketmq.CheckPrefix, DelayPrefix, FailedPrefix, "__", ReservedPrefix,
}

// IsReservedForRocketMQ reports whether a RocketMQ client may not create a topic of this name.
func IsReservedForRocketMQ(name string) bool {
	switch name {
	case rocketmq.DefaultTopic, rocketmq.Cluster, rocketmq.ReplyTopic, rocketmq.DLQPrefix:
		return true
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.ContainsFunc(rocketMQReservedPrefixes, hasPrefix)
}
