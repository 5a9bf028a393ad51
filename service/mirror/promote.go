package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// endsPerCommand is the number of partitions from which the record of a promotion is split into several commands.
const endsPerCommand = 100_000

// promotes reports whether a round is part of a promotion. The round may be nil.
func (r *round) promotes() bool {
	if r == nil {
		return false
	}
	for _, c := range r.copies {
		if c.promoting {
			return true
		}
	}
	return r.promotesAll
}

// topicsIn returns a mirror's topics that are in the given phase.
func topicsIn(img *meta.Image, name string, phase meta.MirrorPhase) (topics []*meta.Topic) {
	for t := range img.MirrorTopics(name) {
		if t.Mirror.Phase == phase {
			topics = append(topics, t)
		}
	}
	return topics
}

// decidePromotion promotes the waiting topics, all at once, if nothing stands in the way and the round is finished.
// Otherwise it returns the obstacles.
func (w *worker) decidePromotion(ctx context.Context, r *round, progress progressMap, finished bool) ([]string, error) {
	img := w.node.Image()
	m, topics := w.mirror(img), topicsIn(img, w.name, meta.MirrorPromoting)
	if m == nil || m.Paused || (len(topics) == 0 && m.Phase != meta.MirrorPromoting) {
		w.blocked = time.Time{}
		return r.closing, nil
	}
	obstacles := r.obstacles(m, topics, progress, w.s.o.Quiet)
	obstacles = append(obstacles, r.ledgerObstacles(m, topics, w.snapshot().stale)...)
	lacks := w.checkGaps(img, m, topics)
	if lacks != nil {
		obstacles = append(obstacles, sentence(lacks))
	}
	cause, patience := cmp.Or(lacks, unpromotable(m.Name, topics, progress, false)), w.s.o.Quiet
	if cause == nil && !r.whole {
		cause, patience = w.snapshot().err, outageGrace
	}
	switch {
	case cause == nil || m.Reverse == "":
		w.blocked = time.Time{}
	case w.blocked.IsZero(): // it may pass, like a topic that the source is just creating
		w.blocked = time.Now()
	case time.Since(w.blocked) >= patience: // rule M18
		return nil, w.undoReversal(ctx, m, cause)
	}
	if len(obstacles) > 0 {
		return obstacles, nil
	}
	lastRound := []string{"The last round has not finished."}
	if !finished || (m.Phase == meta.MirrorPromoting && !r.promotesAll) {
		return lastRound, nil
	}
	// The round may have waited, so the source is asked once more.
	var sources []*sourceTopic
	for _, t := range topics {
		sources = append(sources, r.source[t.Name])
	}
	ends, err := w.source.offsets(ctx, sources, logEnd)
	if err != nil {
		return lastRound, w.source.explain(err)
	}
	grown := func(t *meta.Topic) bool { return !slices.Equal(ends[t.Name], r.copies[t.ID].ends) }
	if slices.ContainsFunc(topics, grown) {
		return lastRound, nil
	}
	c := meta.UpdateMirror{Name: m.Name, Revision: m.Revision, State: m.MirrorState}
	for _, t := range topics {
		relink(&c, t, func(link *meta.TopicMirror) { link.Phase = meta.MirrorOpening })
	}
	if m.Phase == meta.MirrorPromoting {
		c.State.Phase = meta.MirrorPromoted
	}
	if r.isComplete() {
		c.State.CompleteAt = r.began.UnixMilli()
	}
	if err := w.node.Metadata.Propose(ctx, changeTimeout, c); errors.Is(err, meta.ErrMirrorChanged) {
		return lastRound, nil // the next round judges the change
	} else if err != nil {
		return lastRound, err
	}
	w.log.Info("Promoting the topics of a mirror", "topics", len(topics))
	return nil, nil
}

// obstacles says why topics cannot be promoted after this round.
func (r *round) obstacles(m *meta.Mirror, topics []*meta.Topic, progress progressMap, quiet time.Duration) []string {
	obstacles := slices.Clone(r.closing)
	if m.Reverse != "" && !r.closed && len(obstacles) == 0 {
		obstacles = append(obstacles, "The source has not confirmed that its topics are closed.")
	}
	if err := unpromotable(m.Name, topics, progress, false); err != nil {
		obstacles = append(obstacles, sentence(err))
	}
	var unread, written, behind, open []string
	for _, t := range topics {
		c := r.copies[t.ID]
		if c == nil || !c.promoting || len(c.ends) != len(t.Partitions) || slices.Contains(c.ends, -1) {
			unread = append(unread, t.Name)
			continue
		}
		if m.Reverse == "" && r.began.Sub(c.still) < quiet { // a reversal closes the source's topics instead
			written = append(written, t.Name)
		}
		for p, end := range c.ends {
			switch at := progress.of(t, int32(p)); {
			case at == nil || at.End != end || !at.Current:
				behind = append(behind, partitionName(t.Name, int32(p)))
			case len(at.Open) > 0:
				open = append(open, fmt.Sprintf("%s (producer %d, from offset %d)",
					partitionName(t.Name, int32(p)), at.Open[0].ProducerID, at.Open[0].FirstOffset))
			}
		}
	}
	add := func(format, noun string, names []string) {
		if len(names) > 0 {
			obstacles = append(obstacles, fmt.Sprintf(format, someNames(noun, names)))
		}
	}
	add("The source has not reported the ends of %s.", "topic", unread)
	add("Producers must have stopped for "+quiet.String()+" in the source's %s.", "topic", written)
	add("The copy has not reached the source's end in %s.", "partition", behind)
	add("A transaction is open in %s. It must be committed or aborted in the source.", "partition", open)
	return obstacles
}

// unpromotable returns an error if topics have partitions that waiting cannot make equal to the source.
func unpromotable(mirror string, topics []*meta.Topic, progress progressMap, force bool) error {
	for _, t := range topics {
		for p := range int32(len(t.Partitions)) {
			at, reason := progress.of(t, p), t.Mirror.Stopped
			if reason == "" && at != nil {
				reason = at.Stopped
			}
			if reason != "" {
				return fmt.Errorf("partition %s is stopped: %s. Keep it as it is with `balsa mirror failover %s --topics %s`. "+
					"If the source has the topic, `balsa mirror reset %[3]s --topics %[4]s` copies it again",
					partitionName(t.Name, p), reason, mirror, only(t.Name))
			}
			if at != nil && at.MissedTombstones && !force && !t.Mirror.Forced { // rule M6
				return fmt.Errorf("partition %s may have keys that the source has deleted, because its copy may have "+
					"been behind by more than delete.retention.ms. Copy it again with "+
					"`balsa mirror reset %s --topics %s`, or add --force",
					partitionName(t.Name, p), mirror, only(t.Name))
			}
		}
	}
	return nil
}

// checkGaps returns an error if the mirror lacks something that a waiting promotion needs.
func (w *worker) checkGaps(img *meta.Image, m *meta.Mirror, topics []*meta.Topic) error {
	v, unforced := w.snapshot(), map[string]bool{}
	for _, t := range topics {
		if !t.Mirror.Forced {
			unforced[t.Name] = true
		}
	}
	return v.checkNothingLacks(img, m, func(n api.MirrorNotice) bool {
		if m.Phase != meta.MirrorPromoting {
			return len(unforced) > 0 && v.concerns(n, func(topic string) bool { return unforced[topic] })
		}
		// Messages that arrive during a reversal are only reported, because queues stay open.
		return len(unforced) == len(topics) && !v.forced && (m.Reverse == "" || n.Kind != api.NoticeMessages)
	})
}

// checkGaps returns an error if the mirror lacks something that a requested promotion needs.
func (s *Service) checkGaps(a *action, img *meta.Image, m *meta.Mirror) error {
	w := s.worker(m.Name)
	if !a.DryRun && a.whole() {
		w.publish(func(v *view) { v.forced, v.cancelled = a.Force, "" })
	}
	if a.Force || !m.Phase.Copies() {
		return nil
	}
	v, dead := w.snapshot(), deadLetterQueues(img)
	patterns, _ := a.config.CompilePatterns(a.Topics) // selectTopics has checked them
	return v.checkNothingLacks(img, m, func(n api.MirrorNotice) bool {
		if a.Do == api.MirrorReverse {
			return n.Kind != api.NoticeMessages || !dead[n.Name]
		}
		return a.whole() || v.concerns(n, patterns.Match)
	})
}

// recordPromotions completes the promotions that the metadata has decided. It does not need the source.
func (w *worker) recordPromotions(ctx context.Context) {
	seen := uint64(0)
	for pause := (retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}); ; {
		changed := w.node.Changed()
		var again <-chan time.Time
		if m := w.mirror(w.node.Image()); m != nil && m.Revision != seen {
			if w.recordOpened(ctx) {
				seen = m.Revision
				pause.Reset()
			} else {
				changed, again = nil, time.After(pause.Next())
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		}
	}
}

// recordOpened marks the topics as promoted whose partitions have all opened. It returns false if others remain.
func (w *worker) recordOpened(ctx context.Context) (done bool) {
	if len(topicsIn(w.node.Image(), w.name, meta.MirrorOpening)) == 0 {
		return true
	}
	progress := w.s.gather(ctx, w.name)
	w.publish(func(v *view) { v.progress = progress })
	err := w.update(ctx, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		size := 0
		for _, t := range topicsIn(img, w.name, meta.MirrorOpening) {
			ends := progress.promotedEnds(t)
			if ends == nil || size >= endsPerCommand {
				continue
			}
			size += len(ends)
			if m.Phase.Copies() && !strings.HasPrefix(t.Mirror.Stopped, sourceChanged) {
				c.Own = append(c.Own, promotedKey(t.Name, t.Mirror.SourceID))
			}
			relink(c, t, func(link *meta.TopicMirror) {
				link.Phase, link.PromotedAt, link.Ends = meta.MirrorPromoted, time.Now().UnixMilli(), ends
			})
		}
		return unlessEmpty(c)
	})
	if err != nil || len(topicsIn(w.node.Image(), w.name, meta.MirrorOpening)) > 0 {
		return false
	}
	w.log.Info("The promoted topics of a mirror accept writes")
	w.kick()
	return true
}

// promotedEnds returns where the copy of each partition ended, or nil if a partition has not opened yet.
func (m progressMap) promotedEnds(t *meta.Topic) []int64 {
	ends := make([]int64, len(t.Partitions))
	for p := range ends {
		at := m.of(t, int32(p))
		if at == nil || !at.Promoted {
			return nil
		}
		ends[p] = at.PromotedAt
	}
	return ends
}

// promote starts a promotion. The worker completes it.
func (s *Service) promote(ctx context.Context, a *action) error {
	s.refresh(ctx, a.Name)
	progress := s.gather(ctx, a.Name)
	return s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		return s.beginPromotion(a, img, m, c, progress)
	})
}

func (s *Service) beginPromotion(
	a *action, img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror, progress progressMap,
) error {
	topics, err := a.selectTopics(img, (*meta.Topic).Mirrored)
	if err != nil {
		return err
	}
	if m.Paused {
		return fmt.Errorf("mirror %s is paused; run `balsa mirror resume %[1]s` first", m.Name)
	}
	closed := func(t *meta.Topic) bool { return t.Mirror.Phase == meta.MirrorClosed }
	if isFenced(m) || slices.ContainsFunc(topics, closed) {
		return fmt.Errorf("mirror %s waits for a reversal that the other cluster has not completed. If that cluster "+
			"is lost, open the topics with `balsa mirror failover %[1]s`", m.Name)
	}
	if err := unpromotable(m.Name, topics, progress, a.Force); err != nil {
		return err
	}
	if err := s.checkGaps(a, img, m); err != nil {
		return err
	}
	if a.whole() && m.Phase.Copies() {
		c.State.Phase = meta.MirrorPromoting
	}
	for _, t := range topics {
		relink(c, t, func(link *meta.TopicMirror) {
			link.Phase, link.Forced = meta.MirrorPromoting, link.Forced || a.Force
		})
	}
	return nil
}
