package inspect

import (
	"context"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// reviveRocketMQ clears the retries of a RocketMQ message. If the message has no target yet, and is in the dead-letter
// queue of a consumer group, its target becomes the retry topic, which only that group reads. The result is then true.
func (m *mover) reviveRocketMQ(f *Found, letter *moving) (toGroup bool) {
	if offset, ok := letter.message.KafkaOffset(); !ok || offset != f.Offset { // an AMQP client has written it
		return false
	}
	retried := m.restoreRecord(f.Properties, letter)
	group, ok := strings.CutPrefix(topology.Name(m.topic), rocketmq.DLQPrefix)
	target := rocketmq.RetryPrefix + group
	if !ok || !retried || letter.target != "" || len(target) > rocketmq.MaxTopic {
		return false
	}
	if vhost := m.o.VHost; vhost != meta.DefaultVHost && !m.s.Node.Image().HasRetryTopic(vhost, group) {
		return false // Only its retry topic shows that the queue belongs to a group of this virtual host.
	}
	letter.target = target
	return true
}

// restoreRecord gives a RocketMQ message the form that its gateway wrote. It reports whether a consumer has sent the
// message back.
func (m *mover) restoreRecord(properties []byte, letter *moving) (retried bool) {
	if m.o.RocketMQ == nil {
		return false
	}
	fresh, retried := m.o.RocketMQ(properties)
	if fresh == nil {
		return false
	}
	count, _ := message.HeaderText(letter.message.Properties, message.HeaderRedriven)
	fresh.Headers = append(fresh.Headers, record.Header{Key: []byte(message.HeaderRedriven), Value: []byte(count)})
	letter.message.Kafka = fresh
	if letter.message.Body == nil { // a null value would delete its key from a compacted topic
		letter.message.Body = []byte{}
	}
	return retried
}

// reviveHalf prepares a dead letter from the half queue of a producer group, and returns the reason if it cannot be
// moved. Only brokers write to that queue, because each message names its own topic (rule R10). So the client needs the
// permission for that topic too.
func (m *mover) reviveHalf(origin string, letter *moving, mayWrite func(string) bool) (reason string) {
	m.restoreRecord(letter.message.Properties, letter)
	id, decision, _ := letter.message.Half()
	if letter.message.Kafka == nil || id == "" || decision != "" {
		return ""
	}
	// A dead letter has each header only once, so a property of the same name may have replaced the message's ID.
	if kept, _ := message.HeaderText(letter.message.Properties, message.HeaderID); kept != id {
		k := letter.message.Kafka
		k.Headers = slices.Insert(k.Headers, 1, record.Header{Key: []byte(message.HeaderID), Value: []byte(id)})
	}
	if letter.target != origin || !letter.topic.Queue.RefusesClients() {
		return ""
	}
	topicID, _ := letter.message.TargetTopic()
	img := m.s.Node.Image()
	switch t := img.TopicOrCopy(topicID); {
	case t == nil || img.Queue(m.o.VHost, topology.Name(t)) != t:
		return api.LeftNoTopic
	case !mayWrite(topology.Name(t)):
		return api.LeftForbidden
	}
	letter.message.FromBroker = true
	return ""
}

// ensureRetryTopic creates a retry topic, which may have been deleted, or never been created by an older version.
// After a failure, the messages stay in the dead-letter queue for lack of a target.
func (m *mover) ensureRetryTopic(name string) {
	if m.refusing[name] {
		return
	}
	ctx, cancel := context.WithTimeout(m.s.Ctx, lookupTimeout)
	defer cancel()
	if err := topology.EnsureTopic(ctx, m.s.Node, m.o.VHost, name, 1); err != nil {
		m.refusing[name] = true
		m.s.Log.Warn("A retry topic cannot be created", "topic", name, "err", err)
	}
}
