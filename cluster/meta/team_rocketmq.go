package meta

import (
	"strings"

	"github.com/balsa-broker/balsa/protocol/rocketmq"
)

// In the default virtual host, a name such as %RETRY%billing shows that a queue belongs to RocketMQ. The other virtual
// hosts had only AMQP clients before there were teams, and their queues of any name keep their permissions and
// policies. A queue there belongs to RocketMQ only if a broker has made it for that protocol.

// RocketMQTopic returns the topic, stream or queue that the RocketMQ clients of a virtual host can write to under a
// name, or nil. Unlike Queue, it finds only what the virtual host owns.
func (i *Image) RocketMQTopic(vhost, name string) *Topic {
	if t := i.Queue(vhost, name); t != nil && (vhost == DefaultVHost || t.VHost() == vhost) {
		return t
	}
	return nil
}

// IsRocketMQStream reports whether a declared stream stores a RocketMQ topic whose name Kafka does not allow. A stream
// that an AMQP client declares always has its own retention. t may be nil.
func (t *Topic) IsRocketMQStream() bool {
	if t == nil || t.Queue == nil {
		return false
	}
	_, hasRetention := t.Configs["cleanup.policy"]
	return t.Queue.Stream && strings.ContainsAny(t.Queue.Name, rocketMQCharacters) && !hasRetention
}

// HasRetryTopic reports whether a consumer group, which is given by its plain name, has a retry topic.
func (i *Image) HasRetryTopic(vhost, group string) bool {
	t := i.Queue(vhost, rocketmq.RetryPrefix+group)
	return t != nil && (vhost == DefaultVHost || t.IsRocketMQStream())
}

// servesRocketMQInTeam is servesRocketMQ outside the default virtual host.
func (i *Image) servesRocketMQInTeam(t *Topic) bool {
	q := t.Queue
	if t.IsRocketMQStream() || q.BrokerOnly {
		return true
	}
	if group, ok := strings.CutPrefix(q.Name, DLQPrefix); ok {
		own := i.Queue(q.VHost, group)
		return (own == nil || !own.HasLedger()) && i.HasRetryTopic(q.VHost, group)
	}

	// Policies spare the queues that are derived from the team's topics, like the topics themselves.
	for _, prefix := range [...]string{DelayPrefix, FailedPrefix} {
		if name, ok := strings.CutPrefix(q.Name, prefix); ok {
			origin := i.RocketMQTopic(q.VHost, name)
			return origin != nil && (origin.Queue == nil || origin.IsRocketMQStream())
		}
	}
	return false
}
