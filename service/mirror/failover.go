package mirror

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// failoverWait is how long a failover waits for the partitions to open before it responds.
const failoverWait = 20 * time.Second

// failover promotes topics without asking the source, and waits for them to open.
func (s *Service) failover(ctx context.Context, a *action) error {
	progress := s.gather(ctx, a.Name)
	last := s.worker(a.Name).snapshot()
	var topics []*meta.Topic
	err := s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) (err error) {
		if !a.whole() && m.Phase.Copies() && m.Reverse != "" { // a cancellation would open them in the source too
			return checkNotReversing(m)
		}
		if topics, err = a.selectTopics(img, (*meta.Topic).Mirrored); err != nil {
			return err
		}
		for _, t := range topics {
			relink(c, t, func(link *meta.TopicMirror) {
				link.Phase, link.FailedOver = meta.MirrorOpening, true
				link.Stopped = progress.whyStopped(t) // the status remembers it
			})
		}
		a.result.LeftOut = last.gaps(img, m)
		s.commitSafeOffsets(ctx, a, &last, topics, progress)
		if a.whole() && m.Phase.Copies() {
			c.State.Phase, c.Disown = meta.MirrorPromoted, unwanted[bool](m, userAtFailover, nil)
			for key, d := range definitionsOf(img) {
				if d.isUser() && owns(m, key) && len(m.Owned)+len(c.Own) < meta.MaxMirrorOwned {
					c.Own = append(c.Own, d.contentKey())
				}
			}
		}
		if !last.completeAt.IsZero() {
			c.State.CompleteAt = max(m.CompleteAt, last.completeAt.UnixMilli())
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, t := range topics {
		if progress.whyStopped(t) != "" || last.skipped[t.ID] || int(t.Mirror.Synced) < len(t.Partitions) {
			a.result.Incomplete = append(a.result.Incomplete, t.Name)
		}
	}
	if !a.DryRun {
		s.log.Warn("Failing over the topics of a mirror", "mirror", a.Name, "topics", len(topics))
		s.awaitOpened(ctx, a.Name)
		progress = s.gather(ctx, a.Name)
	}
	for _, t := range topics {
		for p := range int32(len(t.Partitions)) {
			at := progress.of(t, p)
			if at == nil {
				continue
			}
			aborted := at.Open
			if at.Promoted {
				aborted = at.Aborted
			}
			for _, txn := range aborted {
				a.result.Aborted = append(a.result.Aborted,
					api.MirrorTransaction{Topic: t.Name, Partition: p, ProducerID: txn.ProducerID, FirstOffset: txn.FirstOffset})
			}
		}
	}
	return nil
}

// awaitOpened waits up to failoverWait until the decided promotions are complete and known to every broker.
func (s *Service) awaitOpened(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, failoverWait)
	defer cancel()
	for {
		changed := s.node.Changed()
		if len(topicsIn(s.node.Image(), name, meta.MirrorOpening)) == 0 {
			_ = s.node.Lease.Everywhere(ctx) // a broker that misses the change rejects producers a little longer
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}
