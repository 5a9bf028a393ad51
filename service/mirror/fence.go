package mirror

import (
	"context"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// After a failover, clients that still reach the source would write records that the new primary never gets. The mirror
// therefore closes the source's topics as soon as it reaches it, as the first step of a reversal would (rule M20).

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
		w.log.Warn("The source of a failover is reachable, and its topics are now closed", "topics", len(req.Topics))
	}
	if err := w.setOwned(ctx, []string{fenceDue}, false); err != nil {
		w.log.Debug("Recording that the source is closed", "err", err) // the next round repeats both steps
	}
	return ""
}

// fenceHere closes the topics of a request in this cluster, the former source. Their mirror copies nothing until a
// reversal follows, so this cluster need not be able to reach the other one.
func (s *Service) fenceHere(ctx context.Context, req api.MirrorReversal) (name string, err error) {
	// A mirror without a closed topic would begin to copy.
	img := s.node.Image()
	exists := func(topic api.ReversedTopic) bool { return img.TopicByID(meta.TopicIDOf(topic.ID)) != nil }
	if !slices.ContainsFunc(req.Topics, exists) || req.DryRun {
		return "", nil
	}

	s.closing.Add(1)
	defer s.closing.Add(-1)
	name, m, err := findMirrorForReversal(img, req)
	if err != nil {
		return "", err
	}
	if m == nil {
		c := newMirror(name, s.settingsForReversal(name, req, changesOfReversal(img, req)))
		c.SourceClusterID = req.SourceClusterID
		if err := s.node.Metadata.Change(ctx, c)[0]; err != nil {
			return "", fmt.Errorf("creating mirror %s for the other direction: %w", name, err)
		}
	}
	return name, s.closeTopics(ctx, name, req)
}
