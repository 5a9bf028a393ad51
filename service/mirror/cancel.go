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
	if len(topicsIn(s.node.Image(), a.Name, meta.MirrorPromoting)) == 0 {
		s.refresh(ctx, a.Name) // The round completes an earlier cancellation.
	}
	w := s.worker(a.Name)
	var before *meta.Mirror
	err := s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		topics, err := a.selectTopics(img, func(t *meta.Topic) bool { return t.Mirror.Phase == meta.MirrorPromoting })
		switch v := w.snapshot(); {
		case err != nil:
			return err
		case !a.whole() && m.Phase == meta.MirrorPromoting:
			return fmt.Errorf("the whole mirror is being promoted; run `balsa mirror cancel %s` without --topics", m.Name)
		case len(topics) == 0 && m.Phase != meta.MirrorPromoting && m.Reverse == "" && (v.cancelled == "" || v.err != nil):
			return fmt.Errorf("mirror %s has no waiting promotion; `balsa mirror status %[1]s` shows its state", m.Name)
		}
		before = m
		takeBack(c, topics)
		return nil
	})
	if err != nil || a.DryRun {
		return err
	}
	if before.Phase == meta.MirrorPromoting && before.Reverse != "" {
		err = s.reopenSource(ctx, a.Name, before.Reverse, "")
	}
	w.publish(func(v *view) { v.cancelled = "" })
	return err
}

// takeBack makes a command cancel the promotion of topics, and that of their mirror.
func takeBack(c *meta.UpdateMirror, topics []*meta.Topic) {
	for _, t := range topics {
		relink(c, t, func(link *meta.TopicMirror) { link.Phase, link.Forced = meta.MirrorCopying, false })
	}
	if c.State.Reverse = ""; c.State.Phase == meta.MirrorPromoting {
		c.State.Phase = meta.MirrorCopying
	}
}

// undoReversal cancels a reversal that cannot finish, unless the mirror has changed.
func (w *worker) undoReversal(ctx context.Context, m *meta.Mirror, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	w.log.Warn("Cancelling the reversal of a mirror", "err", cause)
	w.publish(func(v *view) { v.cancelled = cause.Error() })
	c := meta.UpdateMirror{Name: m.Name, Revision: m.Revision, State: m.MirrorState}
	takeBack(&c, topicsIn(w.node.Image(), m.Name, meta.MirrorPromoting))
	if err := w.node.Metadata.Change(ctx, c)[0]; err != nil {
		w.publish(func(v *view) { v.cancelled = "" })
		return err
	}
	return w.s.reopenSource(ctx, m.Name, m.Reverse, cause.Error())
}

// undoAbandonedReversal opens the source's topics if they are closed for a reversal that this cluster does not pursue.
func (w *worker) undoAbandonedReversal(ctx context.Context, r *round) error {
	for _, other := range r.homes.opposite {
		if other.State == api.MirrorClosed && r.sourceMirrors[other.Name] {
			return w.s.reopenSource(ctx, w.name, other.Name, "it was interrupted")
		}
	}
	return nil
}

// reopenSource opens the topics that a cancelled reversal has closed for the source's mirror other. It does nothing
// if this cluster's mirror is being promoted. The argument why becomes api.Mirror.Cancelled.
func (s *Service) reopenSource(ctx context.Context, name, other, why string) error {
	s.switching.Lock()
	defer s.switching.Unlock()
	img, err := s.node.Metadata.LatestImage(ctx) // An older one could hide a promotion.
	if err != nil {
		return err
	}
	m := img.Mirror(name)
	if m == nil || m.Phase != meta.MirrorCopying {
		return nil
	}
	src, err := s.connect(ctx, name, m.Settings, m.SourceClusterID)
	if err == nil {
		defer src.Close()
		_, err = src.reverse(ctx, api.MirrorReversal{
			ClusterID: m.SourceClusterID, SourceClusterID: img.ClusterID, Name: other, Step: api.ReversalCancel,
		})
	}
	if err != nil {
		return fmt.Errorf("the reversal is cancelled, but the source's topics are still closed; the mirror keeps trying "+
			"to open them: %w", err)
	}
	s.worker(name).publish(func(v *view) { v.cancelled = why })
	return nil
}

// reopenTopics ends the mirror of a cancelled reversal. The other cluster still copies from this one, so the mirror
// neither watches its topics nor takes offsets from it.
func (s *Service) reopenTopics(ctx context.Context, name string) error {
	err := s.update(ctx, name, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		for t := range img.MirrorTopics(name) {
			if t.Mirror.Phase.Copies() && t.Mirror.Adopted { // the request was delayed
				return fmt.Errorf("mirror %s already copies topic %s, so its topics stay closed", name, t.Name)
			}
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
