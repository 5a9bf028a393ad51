package queue

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// headerRoom is the room that a queue has beyond the largest message. A record repeats the headers as text, and a dead letter repeats
// the routing keys of CC in x-death.
const headerRoom = 1 << 20

// maxMessageSetting is the highest value of balsa.amqp.message.max.bytes.
const maxMessageSetting = 96 << 20

// MaxMessageBytes returns the setting balsa.amqp.message.max.bytes. It has no effect below TrustLevel, because older brokers refuse
// the large calls that carry such messages.
func (s *Service) MaxMessageBytes() int {
	if s.node.Image().Feature(meta.FeatureBalsa) < meta.TrustLevel {
		return maxMessage
	}
	return s.node.Config().AMQPMaxMessageBytes()
}

// checkSize refuses a message that is too large to be published. Only its target limits the size of a dead letter.
func (s *Service) checkSize(m *message.Message) error {
	const reserve = recordOverhead + deathRoom
	size := m.Size()
	if size <= maxMessage-reserve || m.Letter { // the setting is never below maxMessage
		return nil
	}
	if limit := s.MaxMessageBytes() - reserve; size > limit {
		return refusal.Errorf(refusal.Invalid, "message size %d is larger than the limit of %d (balsa.amqp.message.max.bytes)", size, limit)
	}
	return nil
}

// fits reports whether a topic accepts a batch of a gateway. limit is the topic's max.message.bytes. A queue or stream that still has
// the value with which it was declared accepts whatever balsa.amqp.message.max.bytes can allow. The current value of that setting
// applies only to publishers (see checkSize): a message that was stored under a higher value must still be dead-lettered or forwarded.
func (s *Service) fits(id meta.TopicID, size, limit int) bool {
	if size <= limit {
		return true
	}
	img, largest := s.node.Image(), maxMessage
	if img.Feature(meta.FeatureBalsa) >= meta.TrustLevel {
		largest = maxMessageSetting
	}
	t := img.TopicsByID[id]
	return t != nil && t.Queue != nil && limit == maxMessage && size <= largest+headerRoom
}
