package topology

// When a queue, stream or topic is deleted, the controller deletes its derived queues if they are empty and unused.
// One that has messages stays, because nobody has asked to delete those. It continues to count against max-queues.

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// watchLeftovers follows the deletions of topics until the broker stops.
func (s *Topology) watchLeftovers() {
	seen := s.Node.Image()
	var pending []meta.TopicID
	for s.Sleep(orphansEvery) == nil {
		before := seen
		seen = s.Node.Image()
		if s.Node.Controller() != s.Self {
			pending = nil
			continue
		}

		for _, change := range seen.TopicChanges(before) {
			if change.New == nil {
				pending = append(pending, derivedFrom(seen, change.Old)...)
			}
		}
		pending = slices.DeleteFunc(pending, s.deleteLeftover)
	}
}

// derivedFrom returns the existing queues that are derived from a topic.
func derivedFrom(img *meta.Image, origin *meta.Topic) (ids []meta.TopicID) {
	name := meta.QueueName{VHost: meta.DefaultVHost, Name: origin.Name}
	if origin.Queue != nil {
		name = origin.Queue.Key()
	}
	for _, prefix := range meta.DerivedPrefixes {
		if t := img.Queue(name.VHost, options.DerivedName(prefix, name.Name)); t != nil && t.HasLedger() {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// isLeftover reports whether a derived queue, which may be nil, has lost its origin and serves no other purpose.
func isLeftover(img *meta.Image, t *meta.Topic) bool {
	if t == nil || t.Temporary() || t.OnHold() {
		return false
	}
	q := t.Queue
	origin, _ := Origin(img, q.VHost, q.Name)
	if img.Queue(q.VHost, origin) != nil || img.Queue(q.VHost, rocketmq.RetryPrefix+origin) != nil {
		return false
	}

	// Arguments, a retention or a binding show that a client has made the queue its own.
	if (len(q.Arguments) > 0 && !q.Forwards()) || t.Configs["retention.ms"] != q.TopicConfigs()["retention.ms"] {
		return false
	}
	return !slices.ContainsFunc(img.AllBindings(), func(b meta.Bind) bool { return b.Binding.Topic == t.ID })
}

// deleteLeftover deletes a derived queue if it is an empty leftover. It returns false if it must be called again.
func (s *Topology) deleteLeftover(id meta.TopicID) (done bool) {
	img := s.Node.Image()
	t := img.TopicByID(id)
	if !isLeftover(img, t) {
		return true
	}

	ctx, cancel := context.WithTimeout(s.Ctx, DeletionTimeout)
	defer cancel()
	messages, err := s.closeQueue(ctx, t, true, true)
	if refusal.KindOf(err) == refusal.Invalid {
		s.Log.Info("A derived queue outlasts its origin, because it has messages or consumers",
			"vhost", t.Queue.VHost, "queue", t.Queue.Name, "ready", messages)
		return true
	}
	if err != nil {
		return false
	}

	// Closing can take long. Meanwhile, a client may have declared the origin again, which will need the queue.
	if img = s.Node.Image(); !isLeftover(img, img.TopicByID(id)) {
		_ = s.reopen(ctx, t) // after an error, the leader reopens the queue later
		return true
	}
	return s.Node.Admin.DeleteTopics(ctx, []meta.TopicID{id})[0] == nil
}
