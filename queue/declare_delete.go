package queue

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// DeleteQueue deletes a queue and the messages in it, and returns how many there were. What does not exist counts as deleted. A stream and
// a topic of Kafka clients are deleted with all their records.
func (s *Service) DeleteQueue(ctx context.Context, vhost, name, owner string, ifUnused, ifEmpty bool) (messages int64, err error) {
	topic := s.node.Image().Queue(vhost, name)
	if topic == nil {
		return 0, nil
	}
	if err := mayUse(topic, owner); err != nil {
		return 0, err
	}
	return s.deleteTopic(ctx, topic, ifUnused, ifEmpty)
}

// deleteTopic deletes the topic of a queue or stream. A queue is closed before, so that nobody loses a message to the deletion (rule Q11).
func (s *Service) deleteTopic(ctx context.Context, topic *meta.Topic, ifUnused, ifEmpty bool) (messages int64, err error) {
	if topic.HasLedger() {
		messages, err = s.closeQueue(ctx, topic, ifUnused, ifEmpty)
		if err != nil && s.node.Image().TopicsByID[topic.ID] == nil {
			return 0, nil // another client was first, or nobody used it any more
		}
		if err != nil {
			return 0, clientError(err)
		}
	}
	limited, cancel := context.WithTimeout(ctx, deletionLimit)
	defer cancel()
	s.untrack(topic)
	err = s.node.DeleteTopics(limited, []meta.TopicID{topic.ID})[0]
	if errors.Is(err, meta.ErrUnknownTopicID) {
		return 0, nil // another client was first
	}
	if err != nil && topic.HasLedger() {
		s.track(topic)
		again, done := context.WithTimeout(context.WithoutCancel(ctx), deletionLimit) // later its leader does it
		err = errors.Join(err, s.reopen(again, topic))
		done()
	}
	if err == nil {
		err = s.node.Everywhere(ctx)
	}
	return messages, clientError(err)
}

// PurgeQueue settles the messages of a queue that no consumer holds, and returns how many there were.
func (s *Service) PurgeQueue(ctx context.Context, vhost, name, owner string) (messages int64, err error) {
	topic := s.node.Image().Queue(vhost, name)
	if topic == nil {
		return 0, noQueue(vhost, name)
	}
	if err := mayUse(topic, owner); err != nil {
		return 0, err
	}
	if !topic.HasLedger() {
		return 0, refusal.Errorf(refusal.Unsupported, "stream '%s' in vhost '%s' cannot be purged: reading removes nothing from a stream", name, vhost)
	}
	messages, err = s.purge(ctx, topic)
	return messages, clientError(err)
}
