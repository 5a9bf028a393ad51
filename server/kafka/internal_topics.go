package kafka

import (
	"fmt"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// internalTopics are created by the brokers on first use. Clients may read them, but may not write to them, create them
// or delete them. Nor may clients add partitions, because the partition count determines each key's coordinator.
// __cluster_metadata does not exist in Balsa, but its name is reserved because tools would mistake such a topic for
// Kafka's metadata log.
var internalTopics = map[string]bool{
	group.Topic: true, "__transaction_state": true, "__queue_locks": true, "__cluster_metadata": true,
}

// IsInternalTopic reports whether a name is reserved for a topic that only brokers create.
func IsInternalTopic(name string) bool { return internalTopics[name] }

// refuseInternal is the error for a client that would change an internal topic.
func refuseInternal(name string) error {
	return apiError(protocol.InvalidTopicException, fmt.Sprintf("%s is an internal topic.", name))
}
