package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// reset deletes copies, so that the next round creates them again.
func (s *Service) reset(ctx context.Context, a *action) error {
	if a.whole() {
		return errors.New("name the topics to copy again with --topics; '.*' selects all")
	}
	patterns, err := a.config.CompilePatterns(a.Topics)
	if err != nil {
		return err
	}
	m, err := s.node.Image().FindMirror(a.Name)
	if err != nil {
		return err
	}
	if !m.Phase.Copies() {
		return fmt.Errorf("mirror %s is promoted, and copies no topics; `balsa mirror create` makes a new one", m.Name)
	}
	// A copy may be all that is left of a topic, so it is deleted only if the source has the topic.
	src, err := s.connect(ctx, m.Name, m.Settings, m.SourceClusterID)
	if err != nil {
		return fmt.Errorf("nothing was deleted, because it could not be copied again: %w", err)
	}
	defer src.Close()
	r := &round{config: config.ResolveMirror(m.Settings)}
	if r.source, err = src.topics(ctx); err != nil {
		return src.explain(err)
	}
	s.refresh(ctx, a.Name)
	var topics []*meta.Topic
	for t := range s.node.Image().Topics() {
		linked := r.isLinked(t, m.Name)
		switch {
		case !patterns.Match(t.Name), t.Internal, t.Temporary(), !linked && !r.selects(t.Name):
			continue
		case linked && t.Mirror.Phase != meta.MirrorCopying:
			return fmt.Errorf("topic %s is promoted or about to be, so it is not reset; `balsa mirror cancel %s` takes "+
				"back a promotion that is waiting", t.Name, m.Name)
		case linked && !r.selects(t.Name):
			return fmt.Errorf("topic %s would not be copied again, because the source lacks it or the mirror excludes "+
				"it. Keep it with `balsa mirror failover %s --topics %s`, or run `balsa topic delete %[1]s`",
				t.Name, m.Name, only(t.Name))
		case !linked && t.Mirrored():
			return fmt.Errorf("topic %s is a copy in mirror %s; exclude it from one of the mirrors", t.Name, t.Mirror.Name)
		case !linked && t.HoldsRegistry():
			return fmt.Errorf("topic %s holds the schema registry of this cluster. %s", t.Name, ownRegistryAdvice(t.Name))
		case !linked && !s.node.Config().DeleteTopics():
			return fmt.Errorf("topic %s is not a copy, and cannot be deleted because delete.topic.enable is false", t.Name)
		case !linked && !a.Force:
			return fmt.Errorf("topic %s is not a copy, so its records would be lost; add --force to replace it", t.Name)
		}
		topics, a.result.Topics = append(topics, t), append(a.result.Topics, t.Name)
	}
	var left []string
	for name, from := range r.source {
		if patterns.Match(name) && r.selects(name) && r.hasLeft(m, name) {
			left, a.result.Topics = append(left, promotedKey(name, from.id)), append(a.result.Topics, name)
		}
	}
	slices.Sort(a.result.Topics)
	if a.result.Topics = slices.Compact(a.result.Topics); len(a.result.Topics) == 0 {
		return a.noMatch()
	}

	if err := src.checkNotCopiedFrom(ctx, s.node.ClusterID(), topics); err != nil {
		return err
	}

	// The plan compares the ends of both sides. The topics' own settings are stored before the deletion.
	var sources []*sourceTopic
	for _, t := range topics {
		sources = append(sources, r.source[t.Name])
	}
	ends, _ := src.offsets(ctx, sources, logEnd) // An unknown end is -1.
	if err := s.keep(ctx, a, topics); err != nil {
		return err
	}
	if err := s.discard(ctx, a, topics, ends); err != nil || len(left) == 0 {
		return err
	}
	return s.apply(ctx, a, func(_ *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		c.Disown = left
		return nil
	})
}

// checkNotCopiedFrom returns an error if the source has copied one of the topics from the given cluster. A reset would
// replace the original by a copy of its own copy, and neither cluster would accept writes.
func (s *source) checkNotCopiedFrom(ctx context.Context, clusterID string, topics []*meta.Topic) error {
	var originals []string
	for _, t := range topics {
		if s.balsa && !t.Mirrored() {
			originals = append(originals, t.Name)
		}
	}
	if len(originals) == 0 {
		return nil
	}

	settings, _, err := s.settings(ctx, originals)
	mirrors, unlisted := s.api().Mirrors(ctx)
	if err != nil || (unlisted != nil && !isRefusal(unlisted)) {
		return s.explain(cmp.Or(err, unlisted))
	}
	for _, name := range originals {
		copiedBy := valueOf(settings[name], config.MirrorName)
		fromHere := func(m api.Mirror) bool { return m.Name == copiedBy && m.SourceClusterID == clusterID }
		if slices.ContainsFunc(mirrors, fromHere) {
			return fmt.Errorf("the source's topic %s is a copy of this cluster's, so exclude it from the mirror", name)
		}
	}
	return nil
}

// delete deletes a mirror. Its ACLs and definitions stay, and so does the record of where they have come from.
func (s *Service) delete(ctx context.Context, a *action) error {
	status, err := s.status(ctx, statusRequest{Name: a.Name, Fresh: a.DeleteTopics})
	if err != nil {
		return err
	}
	a.result.Mirror = *status
	var copies []*meta.Topic
	err = s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		copies, _ = a.selectTopics(img, func(t *meta.Topic) bool { return a.DeleteTopics && t.Mirrored() })
		draft := meta.NewDraft(img)
		for _, t := range copies {
			_, _ = draft.Apply(meta.DeleteTopic{ID: t.ID}) // the topic is in the image
		}
		_, err := draft.Apply(meta.DeleteMirror{Name: m.Name})
		c.State.Paused = true // so that no round creates or promotes topics meanwhile
		return cmp.Or(checkNotReversing(m), err)
	})
	if err != nil {
		return err
	}
	if err := s.discard(ctx, a, copies, nil); err != nil || a.DryRun {
		return err
	}
	if err := s.saveKeys(ctx, a.Name); err != nil {
		return err
	}
	return s.node.Metadata.Change(ctx, meta.DeleteMirror{Name: a.Name})[0]
}

// methodReaders returns, by group, those of the topics for which the receiver has offsets from clients.
var methodReaders = method[[]string, map[string][]string]("readers")

func (s *Service) localReaders(_ context.Context, topics []string) (map[string][]string, error) {
	return s.o.Groups.OwnTopics(topics)
}

// discard deletes the topics of an action. The result names what the source cannot bring back. The argument ends has
// the ends of the source's topics of the same names, or is nil.
func (s *Service) discard(ctx context.Context, a *action, topics []*meta.Topic, ends map[string][]int64) error {
	if len(topics) == 0 {
		return nil
	}
	v, progress := s.worker(a.Name).snapshot(), s.gather(ctx, a.Name)
	destroys := func(format string, args ...any) {
		a.result.Destroys = append(a.result.Destroys, fmt.Sprintf(format, args...))
	}
	var ids []meta.TopicID
	for _, t := range topics {
		ids = append(ids, t.ID)
		if t.Mirrored() && progress.whyStopped(t) != "" {
			destroys("all records of topic %s, which has stopped: %s", t.Name, progress.whyStopped(t))
			if ranges := progress.beyond(t, ends[t.Name]); len(ranges) > 0 && len(ends[t.Name]) > 0 {
				destroys("records of topic %s beyond the end of the source's topic, in %s", t.Name,
					someNames("partition", ranges))
			}
		} else if !t.Mirrored() || v.err != nil || v.latest == nil || v.latest.copies[t.ID] == nil {
			destroys("records of topic %s that the source may lack", t.Name)
		} else if earlier, _ := progress.compareStarts(t, v.latest.copies[t.ID].starts); earlier && !t.HasLedger() {
			destroys("older records of topic %s that the source no longer has", t.Name)
		}
	}
	asking, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for _, o := range methodReaders.CallAll(asking, s.node, s.node.LiveBrokers(), a.result.Topics) {
		if o.Err != nil {
			destroys("any offsets that were committed in this cluster; a broker does not list its groups: %v", o.Err)
		}
		for _, name := range sortedKeys(o.Result) {
			destroys("the offsets that group %s has committed in this cluster for %s; `balsa group export-offsets` saves "+
				"them beforehand", humanize.Name(name), someNames("topic", o.Result[name]))
		}
	}
	if a.DryRun {
		return nil
	}
	return cmp.Or(s.node.Admin.DeleteTopics(ctx, ids)...)
}
