package inspect

import (
	"context"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/queue/deadletter"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/topology"
)

// reviveRocketMQ clears the retries of a RocketMQ message. If the message has no target yet, and is in the dead-letter
// queue of a consumer group, its target becomes the retry topic, which only that group reads. The result is then true.
func (m *mover) reviveRocketMQ(f *Found, letter *moving) (toGroup bool) {
	if m.o.RocketMQ == nil {
		return false
	}
	fresh, retried := m.o.RocketMQ(f.Properties)
	if fresh == nil {
		return false
	}
	count, _ := message.HeaderText(letter.message.Properties, deadletter.RedrivenHeader)
	fresh.Headers = append(fresh.Headers, record.Header{Key: []byte(deadletter.RedrivenHeader), Value: []byte(count)})
	letter.message.Kafka = fresh
	if letter.message.Body == nil { // a null value would delete its key from a compacted topic
		letter.message.Body = []byte{}
	}
	group, ok := strings.CutPrefix(topology.Name(m.topic), rocketmq.DLQPrefix)
	target := rocketmq.RetryPrefix + group
	if !ok || !retried || letter.target != "" || m.o.VHost != meta.DefaultVHost || len(target) > rocketmq.MaxTopic {
		return false
	}
	letter.target = target
	return true
}

// ensureRetryTopic creates a retry topic, which may have been deleted, or never been created by an older version.
// After a failure, the messages stay in the dead-letter queue for lack of a target.
func (m *mover) ensureRetryTopic(name string) {
	if m.refusing[name] {
		return
	}
	ctx, cancel := context.WithTimeout(m.s.Ctx, lookupTimeout)
	defer cancel()
	if err := topology.EnsureTopic(ctx, m.s.Node, name, 1); err != nil {
		m.refusing[name] = true
		m.s.Log.Warn("A retry topic cannot be created", "topic", name, "err", err)
	}
}
