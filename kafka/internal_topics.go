package kafka

import (
	"fmt"

	"github.com/balsa-broker/balsa/coordinator/group"
	"github.com/balsa-broker/balsa/protocol"
)

// internalTopics are created by the brokers on first use. Clients may read them, but not write, create, expand or
// delete them, because the partition count determines each key's coordinator. __cluster_metadata does not exist in
// Balsa, but is reserved because tools would mistake it for Kafka's metadata log.
var internalTopics = map[string]bool{group.Topic: true, "__transaction_state": true, "__cluster_metadata": true}

// refuseInternal is the error for a client that would change an internal topic.
func refuseInternal(name string) error {
	return apiError(protocol.InvalidTopicException, fmt.Sprintf("%s is an internal topic.", name))
}
