package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// This file is the former source's part of a reversal.

// Reverse runs a step of a reversal in this cluster, the former source.
func (s *Service) Reverse(ctx context.Context, req api.MirrorReversal) (*api.MirrorReversalResult, error) {
	return methodReverse.CallController(ctx, peers{s.node}, electionWait, req, nil)
}

var methodReverse = method[api.MirrorReversal, *api.MirrorReversalResult]("reverse")

func (s *Service) reverseHere(ctx context.Context, req api.MirrorReversal) (*api.MirrorReversalResult, error) {
	if id := s.node.Image().ClusterID; req.ClusterID != id {
		return nil, fmt.Errorf("the request is meant for cluster %.100q, but this is %s", req.ClusterID, id)
	}
	name, err := req.Name, error(nil)
	switch req.Step {
	case api.ReversalBegin:
		// Such a standby ignores changes to what it had as the primary, so revoked users would be copied back.
		if !req.TakesOver {
			return nil, errors.New("the standby runs a version older than 496b4d79: upgrade it before the reversal")
		}
		s.closing.Add(1)
		defer s.closing.Add(-1)
		name, err = s.mirrorForReversal(ctx, req)
	case api.ReversalFence:
		name, err = s.fenceHere(ctx, req)
		return &api.MirrorReversalResult{Name: name}, err
	case api.ReversalClose, api.ReversalFollow, api.ReversalCancel:
		if m := s.node.Image().Mirror(name); m == nil || m.SourceClusterID != req.SourceClusterID {
			err = fmt.Errorf("the mirror %.100q of the reversal was deleted; run `balsa mirror reverse` again", name)
		}
	default:
		err = fmt.Errorf("a reversal has no step %.100q", req.Step)
	}
	if err != nil || req.DryRun {
		return &api.MirrorReversalResult{Name: name}, err
	}
	if req.Step == api.ReversalCancel {
		return &api.MirrorReversalResult{Name: name}, s.reopenTopics(ctx, name)
	}
	if err := s.closeTopics(ctx, name, req); err != nil {
		return nil, err
	}
	result := &api.MirrorReversalResult{Name: name}
	progress := s.gather(ctx, name)
	var open []string
	for t := range s.node.Image().MirrorTopics(name) {
		for p := range int32(len(t.Partitions)) {
			if at := progress.of(t, p); t.Mirror.Phase == meta.MirrorClosed && (at == nil || !at.Closed) {
				open = append(open, partitionName(t.Name, p))
			}
		}
	}
	if len(open) > 0 {
		result.Waiting = []string{fmt.Sprintf("The source has not closed %s yet. Any open transaction must end first.",
			someNames("partition", open))}
	} else if req.Step == api.ReversalFollow {
		result.Following, err = s.followPromoted(ctx, name, req, progress)
	}
	return result, err
}

// mirrorForReversal finds or creates the mirror of the cluster that has sent the request.
func (s *Service) mirrorForReversal(ctx context.Context, req api.MirrorReversal) (string, error) {
	img := s.node.Image()
	name, m, err := findMirrorForReversal(img, req)
	if err != nil {
		return "", err
	}
	changes := changesOfReversal(req)
	if m != nil {
		src, err := s.tryConnection(ctx, name, meta.Altered(m.Settings, changes, false), m.SourceClusterID)
		if err != nil {
			return "", fmt.Errorf("mirror %s could not copy in the other direction: %w", name, err)
		}
		src.Close()
		change := api.MirrorChange{Settings: changes, DryRun: req.DryRun}
		return name, s.alter(ctx, &action{Name: name, MirrorChange: change})
	}
	settings := s.settingsForReversal(name, req, changes)
	_, err = s.createMirror(ctx, api.NewMirror{Name: name, Settings: settings}, req.SourceClusterID, req.DryRun)
	if err != nil {
		return "", fmt.Errorf("creating mirror %s for the other direction: %w", name, err)
	}
	return name, nil
}

// findMirrorForReversal returns the name of the mirror that will copy from the sender, and that mirror if it exists.
func findMirrorForReversal(img *meta.Image, req api.MirrorReversal) (string, *meta.Mirror, error) {
	name := req.Name
	for _, existing := range img.MirrorNames() {
		m := img.Mirror(existing)
		if name == "" && m.SourceClusterID == req.SourceClusterID && sameRenaming(m.Settings, req.Defaults) {
			name = existing
		}
	}
	name = cmp.Or(name, req.DefaultName)
	m := img.Mirror(name)
	switch {
	case m != nil && m.SourceClusterID != req.SourceClusterID:
		return "", nil, fmt.Errorf("mirror %s copies a third cluster; choose another name with --name", name)
	case m != nil && !sameRenaming(m.Settings, req.Defaults):
		return "", nil, fmt.Errorf("mirror %s copies another virtual host; choose another name with --name", name)
	case m != nil && copiesOtherTopics(img, name, req):
		return "", nil, fmt.Errorf("mirror %s is copying other topics, which a cancelled reversal would fail over; "+
			"choose another name with --name", name)
	}
	return name, m, nil
}

// changesOfReversal returns the settings that even an existing mirror takes over. With other exclusions, it would copy
// the standby's own retention.
func changesOfReversal(req api.MirrorReversal) map[string]*string {
	changes := map[string]*string{}
	if excluded, ok := req.Defaults[config.MirrorPropertiesExclude]; ok {
		changes[config.MirrorPropertiesExclude] = &excluded
	}
	if req.Accepted != "" {
		changes[config.MirrorAccepted] = &req.Accepted
	}
	maps.Copy(changes, req.Settings)
	return changes
}

// settingsForReversal returns the settings of a new mirror of the sender.
func (s *Service) settingsForReversal(
	name string, req api.MirrorReversal, changes map[string]*string,
) map[string]string {
	if _, set := changes[config.MirrorTiering]; !set && req.Tiering && s.node.Config().RemoteURL() != "" {
		changes[config.MirrorTiering] = new("true")
	}
	defaults := maps.Clone(req.Defaults)
	if _, err := readConnection(s.node.Config().MirrorDir(), name, nil); err == nil {
		delete(defaults, config.MirrorBootstrap) // the file has the addresses
	}
	return meta.Altered(defaults, changes, false)
}

// copiesOtherTopics reports whether a mirror copies topics that are no part of a reversal. It returns false if the
// mirror has already closed a topic for the reversal, because the first step must be repeatable.
func copiesOtherTopics(img *meta.Image, name string, req api.MirrorReversal) bool {
	asked := map[meta.TopicID]bool{}
	for _, topic := range req.Topics {
		asked[meta.TopicIDOf(topic.ID)] = true
	}
	others := false
	for t := range img.MirrorTopics(name) {
		if asked[t.ID] && t.Mirror.Phase == meta.MirrorClosed {
			return false
		}
		others = others || (!asked[t.ID] && t.Mirrored())
	}
	return others
}

// closeTopics links the topics of a request to a mirror that does not copy yet. It skips topics that no longer exist.
func (s *Service) closeTopics(ctx context.Context, name string, req api.MirrorReversal) error {
	err := s.update(ctx, name, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		if m.Phase != meta.MirrorCopying && req.Step != api.ReversalBegin && req.Step != api.ReversalFence {
			return fmt.Errorf("mirror %s was promoted or failed over during the reversal, so its topics stay open; "+
				"run `balsa mirror cancel` or `balsa mirror reverse` again", name)
		}
		for _, topic := range req.Topics {
			t, sourceID := img.TopicByID(meta.TopicIDOf(topic.ID)), meta.TopicIDOf(topic.SourceID)
			if t == nil || (t.Mirrored() && t.Mirror.Name == name && t.Mirror.SourceID == sourceID) {
				continue
			}

			// After a failover, nobody knows for how long the other cluster has kept its tombstones. The topic
			// therefore counts as never complete, and any compaction of what it has missed marks it (rule M6).
			since := time.Now().UnixMilli()
			if topic.Opened || len(topic.Ends) > 0 {
				since = 0
			}
			c.Links = append(c.Links, meta.MirrorLink{Topic: t.ID, Link: meta.TopicMirror{
				Name: name, SourceID: sourceID, Since: since, Phase: meta.MirrorClosed, Adopted: true,
			}})
		}
		c.State.Phase, c.State.Paused, c.State.CompleteAt = meta.MirrorCopying, false, 0
		if req.Step == api.ReversalBegin { // even if none of the topics exists
			c.Disown, c.Own = unwanted[bool](m, takenOver, nil), []string{fmt.Sprint(takenOver, handoverDue)}
		}
		updateClosedQueues(img, m, req, c)
		if len(c.Own)+len(c.Disown) > 0 {
			return nil
		}
		return unlessEmpty(c)
	})
	if err != nil {
		return err
	}
	return s.node.Lease.Everywhere(ctx)
}

// followPromoted starts to copy the closed topics, and returns the names of those that continue at their ends.
func (s *Service) followPromoted(
	ctx context.Context, name string, req api.MirrorReversal, progress progressMap,
) (following []string, err error) {
	starts, err := s.sourceStarts(ctx, name)
	if err != nil {
		return nil, err
	}
	ends := map[meta.TopicID][]int64{}
	for _, topic := range req.Topics {
		ends[meta.TopicIDOf(topic.ID)] = topic.Ends
	}
	err = s.update(ctx, name, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		following = nil
		for t := range img.MirrorTopics(name) {
			stopped := t.Mirror.Stopped
			if t.Mirror.Phase == meta.MirrorClosed {
				stopped = divergence(t, ends[t.ID], progress)
				if older, _ := progress.compareStarts(t, starts[t.Name]); older && stopped != "" && !t.HasLedger() {
					stopped += ". It also lacks the oldest records"
				}
				floors := slices.Clone(ends[t.ID]) // rule M17
				for p, start := range starts[t.Name] {
					if p < len(floors) && start >= 0 && !t.HasLedger() { // a rescue needs the ends
						floors[p] = min(floors[p], start)
					}
				}
				relink(c, t, func(l *meta.TopicMirror) { l.Phase, l.Stopped, l.Ends = meta.MirrorCopying, stopped, floors })
			}
			if _, asked := ends[t.ID]; asked && t.Mirrored() && stopped == "" {
				following = append(following, t.Name)
			}
		}
		return unlessEmpty(c)
	})
	s.worker(name).kick()
	return following, err
}

// sourceStarts returns the log starts in the source of a mirror. Unknown ones are -1.
func (s *Service) sourceStarts(ctx context.Context, name string) (map[string][]int64, error) {
	m, err := s.node.Image().FindMirror(name)
	if err != nil {
		return nil, err
	}
	src, err := s.connect(ctx, name, m.Settings, m.SourceClusterID)
	if err != nil {
		return nil, err
	}
	defer src.Close()
	topics, err := src.topics(ctx)
	starts, _ := src.offsets(ctx, slices.Collect(maps.Values(topics)), logStart)
	return starts, err
}

// divergence says how a closed topic differs from what the other cluster had copied of it, or returns "" (rule M13).
func divergence(t *meta.Topic, copied []int64, progress progressMap) string {
	if len(copied) == 0 {
		return "the other cluster has no copy of it"
	}
	for p := range int32(len(t.Partitions)) {
		if at := progress.of(t, p); at == nil || at.End < endOf(copied, p) {
			return fmt.Sprintf("partition %d has lost records that the other cluster had copied", p)
		}
	}
	ranges := progress.beyond(t, copied)
	if len(ranges) == 0 {
		return ""
	}
	if t.HasLedger() {
		return fmt.Sprintf("the other cluster lacks messages of %s; `balsa mirror rescue %s` moves those that "+
			"were not consumed", someNames("partition", ranges), t.Mirror.Name)
	}
	return fmt.Sprintf("the other cluster lacks records of %s; save them before the topic is reset",
		someNames("partition", ranges))
}
