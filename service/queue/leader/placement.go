package leader

import (
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// namedTarget returns the topic whose ID a message carries as the only target. It returns nil if that topic was deleted
// or is a forwarding queue.
func (s *Leaders) namedTarget(m *message.Message) []router.Target {
	id, _ := m.TargetTopic()
	t := s.Node.Image().TopicOrCopy(id)
	if t == nil || t.Queue.Forwards() {
		return nil
	}
	return []router.Target{{Topic: t}}
}

// sendForwarded publishes a forwarded message. If the message has a single target and names one of its partitions, it
// is stored there. Otherwise its key chooses the partition.
func (s *Leaders) sendForwarded(to []router.Target, key []byte, m *message.Message, c message.Confirmer) {
	t := to[0].Topic
	// A %DELAY% queue passes the headers on to the final target.
	if len(to) > 1 || t.Queue.Forwards() {
		s.publisher.Send(to, m, c, 0)
		return
	}
	if partition, ok := m.TargetPartition(); ok && int(partition) < len(t.Partitions) {
		s.publisher.SendToPartition(t, partition, key, m.Placed(), c)
		return
	}
	s.publisher.Send(to, m.Placed(), c, 0)
}
