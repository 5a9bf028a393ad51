package config

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The settings of a group that apply to RocketMQ's POP consumers.
const (
	RocketMQOrdered     = "balsa.rocketmq.ordered"
	RocketMQPopTopics   = "balsa.rocketmq.pop.topics"
	RocketMQRetries     = "balsa.rocketmq.retries"
	RocketMQRetryDelays = "balsa.rocketmq.retry.delays"
)

// The settings of a topic that apply to RocketMQ clients.
const (
	RocketMQPerm        = "balsa.rocketmq.perm"
	RocketMQWriteQueues = "balsa.rocketmq.write.queues"
)

// RocketMQResourceSettings lists the settings of both kinds.
func RocketMQResourceSettings() []string {
	return []string{
		RocketMQOrdered, RocketMQPopTopics, RocketMQRetries, RocketMQRetryDelays, RocketMQPerm, RocketMQWriteQueues,
	}
}

// RocketMQGroup reads the overrides of a group, which have been validated.
type RocketMQGroup map[string]string

func (g RocketMQGroup) value(name string) string {
	if value, set := g[name]; set {
		return strings.TrimSpace(value)
	}
	return groupByName[name].Default
}

// Ordered reports whether the group keeps the order within each message group.
func (g RocketMQGroup) Ordered() bool { return strings.EqualFold(g.value(RocketMQOrdered), "true") }

// PopTopics returns the topics that the group's remoting clients read with POP.
func (g RocketMQGroup) PopTopics() []string { return SplitList(g.value(RocketMQPopTopics)) }

// Retries returns how often a message is delivered again before it becomes a dead letter.
func (g RocketMQGroup) Retries() int32 {
	n, _ := strconv.ParseInt(g.value(RocketMQRetries), 10, 32)
	return int32(n)
}

// RetryDelays returns the delays of a push consumer's retries. The last one repeats.
func (g RocketMQGroup) RetryDelays() []time.Duration {
	delays, _ := parseDelayLevels(g.value(RocketMQRetryDelays))
	return delays
}

// RocketMQTopic reads the overrides of a topic, which have been validated.
type RocketMQTopic map[string]string

func (t RocketMQTopic) number(name string, otherwise int) int {
	value, set := t[name]
	if !set {
		return otherwise
	}
	n, _ := strconv.Atoi(strings.TrimSpace(value))
	return n
}

// Perm returns RocketMQ's bits for reading (4) and writing (2).
func (t RocketMQTopic) Perm() int { return t.number(RocketMQPerm, 6) }

// WriteQueues returns how many of the topic's partitions are offered to producers.
func (t RocketMQTopic) WriteQueues(partitions int) int {
	if n := t.number(RocketMQWriteQueues, 0); n > 0 {
		return min(n, partitions)
	}
	return partitions
}

// maxRetryDelay is the longest invisible time of a message.
const maxRetryDelay = 12 * time.Hour

func retryDelays() (func(string) error, string) {
	_, form := delayLevels()
	return func(v string) error {
		delays, err := parseDelayLevels(v)
		if err == nil && slices.Max(delays) > maxRetryDelay {
			return errors.New("a delay can be at most 12h")
		}
		return err
	}, form
}
