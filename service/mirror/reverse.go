package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// A reversal has three steps. The cluster that has the mirror drives them, and can repeat each:
//
//  1. The former source closes its topics for clients, as the topics of a mirror that does not copy yet.
//  2. This cluster promotes its copies.
//  3. The former source starts to copy. It stops the topics that do not end where the copies ended.

// inheritedSettings are the settings that the mirror in the other direction takes over.
var inheritedSettings = []string{
	config.MirrorTopicsInclude, config.MirrorTopicsExclude, config.MirrorGroupsInclude, config.MirrorGroupsExclude,
	config.MirrorACLInclude, config.MirrorDefinitions, config.MirrorPropertiesExclude, config.MirrorRefresh,
	config.MirrorThrottledRate,
}

// reversalOf returns the request for the topics of a mirror that have not been reversed.
func reversalOf(img *meta.Image, m *meta.Mirror) api.MirrorReversal {
	r := api.MirrorReversal{ClusterID: m.SourceClusterID, SourceClusterID: img.ClusterID, Name: m.Reverse}
	r.TakesOver = true
	promoted := m.Phase == meta.MirrorPromoted
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.Reversed {
			continue
		}
		r.Topics = append(r.Topics, api.ReversedTopic{ID: t.Mirror.SourceID[:], SourceID: t.ID[:], Ends: t.Mirror.Ends})
		promoted = promoted && t.Mirror.Phase == meta.MirrorPromoted
	}
	r.Step = api.ReversalClose
	if promoted {
		r.Step = api.ReversalFollow
	}
	return r
}

// reverse does the first step of a reversal, and starts the second. The worker does the rest.
func (s *Service) reverse(ctx context.Context, a *action) error {
	s.refresh(ctx, a.Name)
	img, progress := s.node.Image(), s.gather(ctx, a.Name)
	m, err := img.FindMirror(a.Name)
	if err != nil {
		return err
	}
	if err := s.beginPromotion(a, img, m, &meta.UpdateMirror{}, progress); err != nil {
		return err
	}
	req := reversalOf(img, m)
	if len(req.Topics) == 0 {
		return fmt.Errorf("mirror %s has no topics to reverse. To switch back, run `balsa mirror reverse` in the other "+
			"cluster", m.Name)
	}
	req.Name, req.DefaultName, req.Settings = cmp.Or(a.MirrorChange.Name, m.Reverse), m.Name, a.Settings
	req.Defaults, req.Step, req.DryRun = reverseDefaults(img, m), api.ReversalBegin, a.DryRun
	src, err := s.connect(ctx, m.Name, m.Settings, m.SourceClusterID)
	if err != nil {
		return fmt.Errorf("%w. Without the source, only `balsa mirror failover %s` is possible", err, m.Name)
	}
	defer src.Close()
	result, err := src.reverse(ctx, req)
	if err != nil {
		return err
	}
	err = s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		c.State.Reverse = result.Name
		return s.beginPromotion(a, img, m, c, progress)
	})
	if err != nil {
		return fmt.Errorf("%w. The source's topics are closed: repeat this command, or run `balsa mirror failover %s` "+
			"in the source to open them", err, result.Name)
	}
	a.result.Topics = nil
	for t := range img.MirrorTopics(m.Name) {
		a.result.Topics = append(a.result.Topics, t.Name)
	}
	return nil
}

func (s *source) reverse(ctx context.Context, req api.MirrorReversal) (*api.MirrorReversalResult, error) {
	if !s.balsa {
		return nil, errors.New("only a Balsa cluster can copy with the same offsets. Use `balsa mirror promote`, and " +
			"MirrorMaker 2 for the way back")
	}
	result, err := s.api().ReverseMirror(ctx, req)
	switch {
	case api.HasStatus(err, http.StatusNotFound):
		return nil, errors.New("the source runs a version without mirrors; upgrade it first")
	case err != nil:
		return nil, fmt.Errorf("in the source: %w", err)
	}
	return result, nil
}

// reverseDefaults returns the settings for a new mirror of this cluster.
func reverseDefaults(img *meta.Image, m *meta.Mirror) map[string]string {
	settings := maps.Clone(m.Settings)
	maps.DeleteFunc(settings, func(name, _ string) bool { return !slices.Contains(inheritedSettings, name) })
	var addresses []string
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		if listeners := img.Brokers[id].Listeners; len(listeners) > 0 {
			addresses = append(addresses, net.JoinHostPort(listeners[0].Host, strconv.Itoa(int(listeners[0].Port))))
		}
	}
	settings[config.MirrorBootstrap] = strings.Join(addresses, ",")
	return settings
}

// continueReversal closes the topics that have appeared in the source since the reversal began. Once all topics are
// promoted, it lets the source follow.
func (w *worker) continueReversal(ctx context.Context, r *round) error {
	img := w.node.Image()
	m := w.mirror(img)
	if m == nil || m.Reverse == "" {
		return nil
	}
	req := reversalOf(img, m)
	result, err := w.source.reverse(ctx, req)
	if err != nil {
		return err
	}
	r.closing, r.closed = result.Waiting, len(result.Waiting) == 0
	if req.Step != api.ReversalFollow || !r.closed {
		return nil
	}
	w.log.Info("A mirror is reversed", "following", len(result.Following), "topics", len(req.Topics))
	return w.update(ctx, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		for _, name := range result.Following {
			if t := img.Topic(name); t != nil && t.Mirror != nil && t.Mirror.Name == w.name {
				relink(c, t, func(link *meta.TopicMirror) { link.Reversed = true })
			}
		}
		c.State.Reverse = ""
		return nil
	})
}

// Reverse runs a step of a reversal in this cluster, the former source.
func (s *Service) Reverse(ctx context.Context, req api.MirrorReversal) (*api.MirrorReversalResult, error) {
	if err := s.node.Image().NeedsMirrorLevel(); err != nil {
		return nil, err
	}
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
		s.closing.Add(1)
		defer s.closing.Add(-1)
		name, err = s.mirrorForReversal(ctx, req)
		if err == nil && !req.TakesOver {
			err = s.checkNoneReturns(ctx, name, req)
		}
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
	img, name := s.node.Image(), req.Name
	for _, existing := range img.MirrorNames() {
		if name == "" && img.Mirror(existing).SourceClusterID == req.SourceClusterID {
			name = existing
		}
	}
	name = cmp.Or(name, req.DefaultName)
	m := img.Mirror(name)
	switch {
	case m != nil && m.SourceClusterID != req.SourceClusterID:
		return "", fmt.Errorf("mirror %s copies a third cluster; choose another name with --name", name)
	case m != nil && copiesOtherTopics(img, name, req):
		return "", fmt.Errorf("mirror %s is copying other topics, which a cancelled reversal would fail over; "+
			"choose another name with --name", name)
	case m != nil:
		src, err := s.tryConnection(ctx, name, meta.Altered(m.Settings, req.Settings, false), m.SourceClusterID)
		if err != nil {
			return "", fmt.Errorf("mirror %s could not copy in the other direction: %w", name, err)
		}
		src.Close()
		if len(req.Settings) == 0 {
			return name, nil
		}
		change := api.MirrorChange{Settings: req.Settings, DryRun: req.DryRun}
		return name, s.alter(ctx, &action{changeRequest: changeRequest{Name: name, MirrorChange: change}})
	}
	defaults := maps.Clone(req.Defaults)
	if _, err := readConnection(s.node.Config().MirrorDir(), name, nil); err == nil {
		delete(defaults, config.MirrorBootstrap) // the file has the addresses
	}
	settings := meta.Altered(defaults, req.Settings, false)
	_, err := s.createMirror(ctx, api.NewMirror{Name: name, Settings: settings}, req.SourceClusterID, req.DryRun)
	if err != nil {
		return "", fmt.Errorf("creating mirror %s for the other direction: %w", name, err)
	}
	return name, nil
}

// copiesOtherTopics reports whether a mirror copies topics that are no part of a reversal. It returns false if the
// mirror has already closed a topic for the reversal, because the first step must be repeatable.
func copiesOtherTopics(img *meta.Image, name string, req api.MirrorReversal) bool {
	asked := map[meta.TopicID]bool{}
	for _, topic := range req.Topics {
		asked[topicID(topic.ID)] = true
	}
	others := false
	for t := range img.MirrorTopics(name) {
		if asked[t.ID] && t.Mirror.Phase == meta.MirrorClosed {
			return false
		}
		others = others || (!asked[t.ID] && t.Mirror.Phase.Copies())
	}
	return others
}

// closeTopics links the topics of a request to a mirror that does not copy yet. It skips topics that no longer exist.
func (s *Service) closeTopics(ctx context.Context, name string, req api.MirrorReversal) error {
	err := s.update(ctx, name, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		if m.Phase != meta.MirrorCopying && req.Step != api.ReversalBegin {
			return fmt.Errorf("mirror %s was promoted or failed over during the reversal, so its topics stay open; "+
				"run `balsa mirror cancel` or `balsa mirror reverse` again", name)
		}
		for _, topic := range req.Topics {
			t, sourceID := img.TopicByID(topicID(topic.ID)), topicID(topic.SourceID)
			if t == nil || (t.Mirrored() && t.Mirror.Name == name && t.Mirror.SourceID == sourceID) {
				continue
			}
			c.Links = append(c.Links, meta.MirrorLink{Topic: t.ID, Link: meta.TopicMirror{
				Name: name, SourceID: sourceID, Since: time.Now().UnixMilli(), Phase: meta.MirrorClosed, Adopted: true,
			}})
		}
		c.State.Phase, c.State.Paused, c.State.CompleteAt = meta.MirrorCopying, false, 0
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
	ends := map[meta.TopicID][]int64{}
	for _, topic := range req.Topics {
		ends[topicID(topic.ID)] = topic.Ends
	}
	err = s.update(ctx, name, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		following = nil
		for t := range img.MirrorTopics(name) {
			stopped := t.Mirror.Stopped
			if t.Mirror.Phase == meta.MirrorClosed {
				stopped = divergence(t, ends[t.ID], progress)
				relink(c, t, func(link *meta.TopicMirror) { link.Phase, link.Stopped = meta.MirrorCopying, stopped })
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

// divergence says how a closed topic differs from what the other cluster had copied of it, or returns "" (rule M13).
func divergence(t *meta.Topic, copied []int64, progress progressMap) string {
	if len(copied) == 0 {
		return "the other cluster has no copy of it"
	}
	var ranges []string
	for p := range int32(len(t.Partitions)) {
		at, end := progress.of(t, p), int64(0)
		if int(p) < len(copied) {
			end = copied[p]
		}
		switch {
		case at == nil || at.End < end:
			return fmt.Sprintf("partition %d has lost records that the other cluster had copied", p)
		case at.End > end:
			ranges = append(ranges, fmt.Sprintf("%d (offsets %d to %d)", p, end, at.End-1))
		}
	}
	if len(ranges) == 0 {
		return ""
	}
	return fmt.Sprintf("the other cluster lacks records of %s; save them before the topic is reset",
		someNames("partition", ranges))
}
