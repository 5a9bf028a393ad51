package queue

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// awaitAutoDelete is called after the end of a consumer is committed. If that was the last consumer of an auto-delete queue, it waits until the
// queue and its auto-delete exchanges are deleted on all brokers, so that the client's next declarations are not undone. Without a controller the
// deletion finishes later.
func (c *member) awaitAutoDelete(ctx context.Context) {
	if !c.autoDelete {
		return
	}
	s, id := c.parts[0].x.s, c.parts[0].x.key.Topic
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	if s.node.Image().TopicsByID[id] != nil {
		// The leader does not answer for a queue that it is about to delete, so this returns when the queue is in use or gone.
		if _, err := s.status(ctx, meta.PartitionKey{Topic: id}); err == nil {
			return
		}
	}
	_ = s.node.Everywhere(ctx) // the consumer has ended in any case
}
