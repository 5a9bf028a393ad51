package kafka

import (
	"fmt"

	"github.com/balsa-broker/balsa/coordinator/group"
	"github.com/balsa-broker/balsa/protocol"
)

// internalTopics are made by the brokers when they are first needed. Clients read them; they do not write, make, grow or
// delete them: which partition coordinates a key follows from their number. __cluster_metadata does not exist here, but in Kafka it
// is the controller's log, and tools take a topic of that name for it.
var internalTopics = map[string]bool{group.Topic: true, "__transaction_state": true, "__cluster_metadata": true}

// refuseInternal is the error for a client that would change an internal topic.
func refuseInternal(name string) error {
	return refusal(protocol.InvalidTopicException, fmt.Sprintf("%s is a topic of the brokers' own.", name))
}
