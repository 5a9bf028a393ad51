package mirror

import (
	"context"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// After a failover, clients that still reach the source would write records that the new primary never gets. The mirror
// therefore closes the source's topics as soon as it reaches it, as the first step of a reversal would, and also its
// queues (rule M20).

// fenceSource closes the topics in the source that have failed over, and then forgets that duty. An operator can thus
// open them again. The result says why the topics are still open, or is "".
func (w *worker) fenceSource(ctx context.Context, m *meta.Mirror) string {
	if !owns(m, fenceDue) {
		return ""
	}

	// Kafka has no way to close a topic.
	if w.source.balsa {
		img := w.node.Image()
		req := reversalOf(img, m)
		req.Step, req.DefaultName, req.Defaults = api.ReversalFence, m.Name, reverseDefaults(img, m)
		req.Topics = slices.DeleteFunc(req.Topics, func(topic api.ReversedTopic) bool {
			return !img.TopicByID(meta.TopicIDOf(topic.SourceID)).Mirror.FailedOver
		})
		w.s.switching.Lock()
		_, err := w.source.reverse(ctx, req)
		w.s.switching.Unlock()
		if err != nil {
			return fmt.Sprintf("The source still accepts writes, because its topics could not be closed: %v.", err)
		}
		w.log.Warn("The source of a failover is reachable, and its topics and queues are now closed",
			"topics", len(req.Topics))
	}
	if err := w.setOwned(ctx, []string{fenceDue}, false); err != nil {
		w.log.Debug("Recording that the source is closed", "err", err) // the next round repeats both steps
	}
	return ""
}

// fenceHere closes the topics and queues of a request in this cluster, the former source. Their mirror copies nothing
// until a reversal follows, so this cluster need not be able to reach the other one.
func (s *Service) fenceHere(ctx context.Context, req api.MirrorReversal) (name string, err error) {
	img := s.node.Image()
	exists := func(topic api.ReversedTopic) bool { return img.TopicByID(meta.TopicIDOf(topic.ID)) != nil }
	if req.DryRun || (!slices.ContainsFunc(req.Topics, exists) && len(queuesToClose(img, req)) == 0) {
		return "", nil
	}

	s.closing.Add(1)
	defer s.closing.Add(-1)
	name, m, err := findMirrorForReversal(img, req)
	if err != nil {
		return "", err
	}
	if m == nil {
		c := newMirror(name, s.settingsForReversal(name, req, changesOfReversal(req)))
		c.SourceClusterID = req.SourceClusterID
		if err := s.node.Metadata.Change(ctx, c)[0]; err != nil {
			return "", fmt.Errorf("creating mirror %s for the other direction: %w", name, err)
		}
	}
	return name, s.closeTopics(ctx, name, req)
}

// queuesToClose returns the keys of the queues that have failed over without their messages, so that consumers may
// still empty them. A temporary queue has its consumers here.
func queuesToClose(img *meta.Image, req api.MirrorReversal) (keys []string) {
	standby, linked := config.ResolveMirror(req.Defaults), map[meta.TopicID]bool{}
	for _, topic := range req.Topics {
		linked[meta.TopicIDOf(topic.ID)] = true
	}
	for t := range img.Queues() {
		if t.HasLedger() && !t.Temporary() && standby.CopiesTopic(t.Name) && !linked[t.ID] {
			keys = append(keys, closedQueue+string(t.ID[:]))
		}
	}
	return keys
}

// updateClosedQueues adds to a command the keys that a step of a reversal changes. Queues stay closed while this
// cluster is the standby, because no consumer would expect their messages.
func updateClosedQueues(img *meta.Image, m *meta.Mirror, req api.MirrorReversal, c *meta.UpdateMirror) {
	if !m.Phase.Copies() { // these keys are left from an earlier failover
		c.Disown = append(c.Disown, unwanted[bool](m, closedQueue, nil)...)
	} else if req.Step != api.ReversalFence && owns(m, closedQueue) {
		c.Disown = append(c.Disown, closedQueue)
	}
	if req.Step == api.ReversalFence {
		c.Own = slices.Concat(c.Own, queuesToClose(img, req), []string{closedQueue})
	}
}

// awaitsReversal reports whether a mirror has closed topics or queues, and must not copy yet.
func awaitsReversal(img *meta.Image, m *meta.Mirror) bool {
	return isFenced(m) || len(topicsIn(img, m.Name, meta.MirrorClosed)) > 0
}

// isFenced reports whether the other cluster has failed over, and no reversal has followed.
func isFenced(m *meta.Mirror) bool { return m.Phase.Copies() && owns(m, closedQueue) }

// checkQueues refuses a new mirror that cannot copy the messages of its source's queues, unless the operator accepts
// that a failover starts with empty ones. A source that does not list its queues is reported by the rounds.
func checkQueues(ctx context.Context, src *source, img *meta.Image, m api.NewMirror) error {
	if m.WithoutMessages || !src.balsa || src.hasLedgers(ctx, img) {
		return nil
	}
	var names []string
	settings := config.ResolveMirror(m.Settings)
	for _, q := range src.queues(ctx) {
		if q.Type != "stream" && q.Durable && !q.Exclusive && settings.CopiesTopic(q.Topic) {
			names = append(names, q.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w, so after a failover these are empty: %s. %s",
		api.ErrMessagesNotCopied, firstNames(names), ledgersNeed)
}

// ledgersNeed says what the copy of messages needs.
const ledgersNeed = "Messages are copied between upgraded clusters, without --into-vhost or --from-vhost, if the " +
	"source's user has ALTER on the cluster"
