package api

import (
	"context"
	"strconv"
	"strings"
)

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

// RocketMQGroup is a consumer group that has RocketMQ clients as members, has read with gRPC or POP, or has retried or
// dead-lettered a message. Its offsets are those of the Kafka group with the same name.
type RocketMQGroup struct {
	Group     string           `json:"group"`
	Broadcast bool             `json:"broadcast"` // every member receives every message, and keeps its own offsets
	Members   []RocketMQMember `json:"members"`
	// Partitions has the partitions that the group reads with gRPC or POP, as far as their leaders have answered.
	Partitions []PopPartition `json:"partitions,omitempty"`
}

// PopPartition counts what such a group has not acknowledged in a partition. Its committed offset stays at the oldest
// of these messages.
type PopPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Lag       int64  `json:"lag"`
	Invisible int64  `json:"invisible"` // the part of Lag that is with consumers, or waits for a retry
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
	// Invisible is set for a group that reads with gRPC or POP. Its retries are among these messages.
	Invisible *int64 `json:"invisible,omitempty"`
}

// AnchorPrefix returns the start of the metadata with which a partition's leader commits an offset for a POP consumer
// group. It repeats the offset, because some tools keep the metadata when they reset one.
func AnchorPrefix(offset int64) string { return "pop " + strconv.FormatInt(offset, 10) + " " }

// IsAnchor reports whether a commit has such metadata.
func IsAnchor(metadata string, offset int64) bool {
	return metadata != "" && strings.HasPrefix(metadata, AnchorPrefix(offset))
}
