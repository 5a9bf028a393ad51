package mirror

import (
	"context"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// cancelPromotion takes back the promotions that are not decided yet. If that ends a reversal, the source's topics are
// opened again.
func (s *Service) cancelPromotion(ctx context.Context, a *action) error {
	if m := s.node.Image().Mirror(a.Name); m != nil && onlyCopies(s.node.Image(), m) {
		s.refresh(ctx, a.Name)
	}
	last := s.worker(a.Name).snapshot()
	var reversed *meta.Mirror
	err := s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		topics, err := a.selectTopics(img, func(t *meta.Topic) bool { return t.Mirror.Phase == meta.MirrorPromoting })
		switch abandoned := last.abandonedReversal(img, m); {
		case err != nil:
			return err
		case a.whole() && abandoned != "":
			reversed = new(*m)
			reversed.Reverse = abandoned
			return errUnchanged
		case !a.whole() && m.Phase == meta.MirrorPromoting:
			return fmt.Errorf("the whole mirror is being promoted; run `balsa mirror cancel %s` without --topics", m.Name)
		case len(topics) == 0 && m.Phase != meta.MirrorPromoting && m.Reverse == "":
			return fmt.Errorf("mirror %s has no waiting promotion; `balsa mirror status %[1]s` shows its state", m.Name)
		}
		for _, t := range topics {
			relink(c, t, func(link *meta.TopicMirror) { link.Phase, link.Forced = meta.MirrorCopying, false })
		}
		reversed = nil
		if m.Phase == meta.MirrorPromoting {
			c.State.Phase = meta.MirrorCopying
			// The source stays closed if clients may already write to some of the topics here.
			if m.Reverse != "" && len(topics) == len(reversalOf(img, m).Topics) {
				reversed = m
			}
		}
		c.State.Reverse = ""
		return nil
	})
	if err != nil || reversed == nil || a.DryRun {
		return err
	}
	if err := s.reopenSource(ctx, reversed); err != nil {
		return fmt.Errorf("the reversal is cancelled, but the source's topics are still closed; repeat this "+
			"command when the source is back: %w", err)
	}
	return nil
}

// onlyCopies reports whether no promotion or reversal of a mirror has begun, so no client can have written here.
func onlyCopies(img *meta.Image, m *meta.Mirror) bool {
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.Phase != meta.MirrorCopying {
			return false
		}
	}
	return m.Phase == meta.MirrorCopying && m.Reverse == ""
}

// findAbandonedReversal notices that the source's topics are closed for a reversal that this cluster does not pursue.
func (w *worker) findAbandonedReversal(ctx context.Context, r *round, m *meta.Mirror) {
	img := w.node.Image()
	if len(r.sourceMirrors) == 0 || !w.source.balsa || m.Reverse != "" || !onlyCopies(img, m) {
		return
	}
	mirrors, _ := w.source.api().Mirrors(ctx) // the next round asks again
	for _, other := range mirrors {
		if r.sourceMirrors[other.Name] && other.State == api.MirrorClosed && other.SourceClusterID == img.ClusterID {
			r.abandoned = other.Name
		}
	}
}

// abandonedReversal returns the name of the source's mirror that waits for such a reversal, or "".
func (v *view) abandonedReversal(img *meta.Image, m *meta.Mirror) string {
	if v.latest == nil || v.latest.abandoned == "" || !onlyCopies(img, m) {
		return ""
	}
	return v.latest.abandoned
}

// reopenSource opens the topics that a cancelled reversal has closed in the source.
func (s *Service) reopenSource(ctx context.Context, m *meta.Mirror) error {
	src, err := s.connect(ctx, m.Name, m.Settings, m.SourceClusterID)
	if err != nil {
		return err
	}
	defer src.Close()
	_, err = src.reverse(ctx, api.MirrorReversal{
		ClusterID: m.SourceClusterID, SourceClusterID: s.node.Image().ClusterID, Name: m.Reverse, Step: api.ReversalCancel,
	})
	return err
}

// reopenTopics ends the mirror of a cancelled reversal. The other cluster still copies from this one, so the mirror
// neither watches its topics nor takes offsets from it.
func (s *Service) reopenTopics(ctx context.Context, name string) error {
	err := s.update(ctx, name, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		for t := range img.MirrorTopics(name) {
			if t.Mirrored() {
				relink(c, t, func(link *meta.TopicMirror) {
					link.Reversed = link.Phase == meta.MirrorClosed
					link.Phase, link.FailedOver = meta.MirrorOpening, true
				})
			}
		}
		c.State.Phase = meta.MirrorPromoted
		return nil
	})
	if err == nil {
		s.awaitOpened(ctx, name)
	}
	return err
}
