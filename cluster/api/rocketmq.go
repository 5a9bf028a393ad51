package api

import "context"

// The queues of a RocketMQ consumer group have these prefixes before the group's name, in the group's virtual host.
const (
	RetryPrefix      = "%RETRY%"               // the stream from which the group reads messages again
	RetryDelayPrefix = "%DELAY%" + RetryPrefix // the queue in which these messages wait until they are due
	DeadLetterPrefix = "%DLQ%"                 // the queue of the messages that have no retry left
)

// RocketMQGroups lists the cluster's RocketMQ consumer groups that the user may describe.
func (c Client) RocketMQGroups(ctx context.Context) (all []RocketMQGroup, err error) {
	err = c.Get(ctx, "/v1/rocketmq/groups", &all)
	return all, err
}

// RocketMQGroup is a consumer group that has RocketMQ clients as members, or has retried or dead-lettered a message. Its
// offsets are those of the Kafka group with the same name.
type RocketMQGroup struct {
	Group     string           `json:"group"`
	Broadcast bool             `json:"broadcast"` // every member receives every message, and keeps its own offsets
	Members   []RocketMQMember `json:"members"`
}

// RocketMQMember is a consumer. The members divide the partitions among themselves, without telling the brokers.
type RocketMQMember struct {
	Client string   `json:"client"`
	Host   string   `json:"host"`
	Topics []string `json:"topics"` // its subscriptions
}

// GroupBacklog counts the messages that a RocketMQ consumer group has failed to process.
type GroupBacklog struct {
	Retrying    int64 `json:"retrying"` // the messages that wait for their next attempt
	DeadLetters int64 `json:"dead_letters"`
}
