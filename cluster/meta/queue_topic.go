package meta

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"math"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

// maxQueueMessage is the maximum batch size and the segment size of a queue's topic. Small segments free the space of
// settled messages early.
const maxQueueMessage = 16 << 20

// MaxQueueBatch limits the uncompressed size of a batch in a queue, regardless of the topic's settings. The leader
// holds such a batch in memory, and sends each of its messages to another broker in one frame.
const MaxQueueBatch = 120 << 20

// TopicConfigs returns the settings of a new topic for the queue or stream. It omits the setting that stores the
// declaration; see Config.
func (q *Queue) TopicConfigs() map[string]string {
	size := strconv.Itoa(maxQueueMessage)
	if q.Stream {
		configs := map[string]string{"max.message.bytes": size, "cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
		maps.Copy(configs, q.ArgumentConfigs())
		return configs
	}
	return map[string]string{
		"message.timestamp.type": "LogAppendTime", "cleanup.policy": "delete", "retention.ms": "0", "segment.bytes": size, "max.message.bytes": size,
	}
}

// ArgumentConfigs converts the arguments of a stream to topic settings.
func (q *Queue) ArgumentConfigs() map[string]string {
	configs := map[string]string{}
	if v := q.Arguments["x-max-age"]; v != nil {
		if age, err := ageOf(v); err == nil {
			configs["retention.ms"] = strconv.FormatInt(age.Milliseconds(), 10)
		}
	}
	if n, ok := q.Arguments["x-max-length-bytes"].(int64); ok {
		configs["retention.bytes"] = strconv.FormatInt(n, 10)
	}
	if n, ok := q.Arguments["x-stream-max-segment-size-bytes"].(int64); ok { // RabbitMQ accepts sizes that no topic can have
		configs["segment.bytes"] = strconv.FormatInt(min(max(n, minStreamSegment), math.MaxInt32), 10)
	}
	return configs
}

// Paused reports whether the topic is a queue whose deliveries are suspended. t may be nil.
func (t *Topic) Paused() bool { return t != nil && t.HasLedger() && config.IsPaused(t.Configs) }

// Partitions is how many partitions the queue is declared with.
func (q *Queue) Partitions() int32 {
	if n, ok := q.Arguments["x-partitions"].(int64); ok {
		return int32(n)
	}
	return 1
}

// Factor returns the declared replication factor, limited to the number of brokers, or -1 for the default.
func (q *Queue) Factor(brokers int) int16 {
	for _, arg := range []string{"x-quorum-initial-group-size", "x-initial-cluster-size"} {
		if n, ok := q.Arguments[arg].(int64); ok {
			return int16(max(1, min(n, int64(brokers))))
		}
	}
	return -1
}

// Type is the queue's x-queue-type.
func (q *Queue) Type() string {
	if q.Stream {
		return "stream"
	}
	if t, ok := q.Arguments["x-queue-type"].(string); ok {
		return t
	}
	return "classic"
}

// Resource returns the name that Kafka clients expect for a queue. Outside the default vhost, the name is prefixed with
// the vhost and a dot. It does not identify the queue, because a topic or another queue may have it; see NewTopicName.
func (q QueueName) Resource() string {
	if q.VHost == DefaultVHost {
		return q.Name
	}
	return q.VHost + "." + q.Name
}

// NewTopicName returns an unused name for the topic of a new queue. It returns q.Resource() if that is a valid, unused
// topic name. Otherwise it replaces invalid characters and appends a hash.
func (i *Image) NewTopicName(q QueueName) string {
	name := q.Resource()
	isInternal := strings.HasPrefix(name, "__")
	if !isInternal && ValidateName(name) == nil && i.checkNewName(name) == nil {
		return name
	}

	sum := sha256.Sum256([]byte(q.VHost + "\x00" + q.Name))
	clean := addressOf(q)
	return clean[:min(len(clean), MaxTopicName-hashDigits-1)] + "-" + hex.EncodeToString(sum[:hashDigits/2])
}

// hashDigits is the length of the hash in a name from NewTopicName.
const hashDigits = 12

// hasHashSuffix reports whether a name may end with such a hash.
func hasHashSuffix(name string) bool {
	return len(name) > hashDigits && name[len(name)-hashDigits-1] == '-'
}

// addressOf returns q.Resource() with a hyphen in place of each character that Kafka does not allow.
func addressOf(q QueueName) string {
	return strings.Map(func(r rune) rune {
		if r < 0x80 && ValidateName(string(r)+"a") == nil {
			return r
		}
		return '-'
	}, q.Resource())
}
