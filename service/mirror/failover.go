package mirror

import (
	"context"
	"maps"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/coordinator/group"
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
			if !a.Trial {
				c.Own, c.State.Paused = append(c.Own, fenceDue), false // a paused mirror would not close the source
			}
			nobody := ruleSet{definitions: map[string]definition{}}
			for _, login := range ruleSetOf(img).beyond(nobody, config.ResolveMirror(m.Settings)) {
				if len(m.Owned)+len(c.Own) < meta.MaxMirrorOwned {
					c.Own = append(c.Own, login.content)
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

// safeOffsets returns offsets for the partitions of a failover that are in their first copy. A group gets its offset
// from the last finished round only if no other topic is incomplete. Otherwise its output may be lost (rule M7), so
// rewound is true, and it starts at the first record.
func (v *view) safeOffsets(topics []*meta.Topic, progress progressMap) (commits []groupCommit, rewound bool) {
	selected := map[string]*meta.Topic{}
	rewound = len(v.skipped) != 1 || v.latest.lacksTopics()
	for _, t := range topics {
		selected[t.Name] = t
		rewound = rewound || progress.whyStopped(t) != ""
	}
	for name, g := range v.groups {
		commit := groupCommit{Group: []byte(name)}
		for _, o := range g.offsets {
			t := selected[o.topic]
			if t == nil || !t.InFirstCopy(o.partition) {
				continue
			}
			at := progress.of(t, o.partition)
			if at == nil { // the failover must not claim to have set this group's offsets
				commit.Offsets = nil
				break
			}
			offset := at.Start
			if !rewound {
				offset = max(at.Start, min(o.offset, at.End))
			}
			commit.Offsets = append(commit.Offsets, group.MirroredOffset{Topic: t.ID[:], Partition: o.partition, Offset: offset})
		}
		if len(commit.Offsets) > 0 {
			commits = append(commits, commit)
		}
	}
	return commits, rewound
}

// commitSafeOffsets keeps consumers from skipping the records of an unfinished first copy, and says so in the result.
// It must precede the decision of a failover, which releases the consumers that wait for an offset (rule M10).
func (s *Service) commitSafeOffsets(
	ctx context.Context, a *action, v *view, topics []*meta.Topic, progress progressMap,
) {
	if v.latest == nil {
		return
	}
	commits, rewound := v.safeOffsets(topics, progress)
	set := map[string]bool{}
	for _, commit := range commits {
		set[string(commit.Group)] = true
	}
	if !a.DryRun {
		ctx, cancel := context.WithTimeout(ctx, refreshWait)
		defer cancel()
		outcomes, err := s.commitAll(ctx, commits, v.latest.began.UnixMilli())
		if err != nil { // the failover continues, and its result names the groups
			s.log.Warn("Cannot set the offsets of groups for a failover", "mirror", a.Name, "err", err)
			return
		}
		maps.DeleteFunc(set, func(name string, _ bool) bool { return outcomes[name].Problem != "" })
	}
	where := "at its position in the source, or at the end of a shorter copy"
	if rewound {
		where = "at the first record, so it processes old records again"
	}
	for i, n := range a.result.LeftOut {
		if n.Kind == api.NoticeOffsets && set[n.Name] {
			a.result.LeftOut[i].Reason += ". In the first copies that this failover ends, the group starts " + where
		}
	}
}
