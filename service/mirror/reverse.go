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
	r.TakesOver, r.Accepted = true, m.Settings[config.MirrorAccepted]
	r.Tiering = config.ResolveMirror(m.Settings).Tiering
	promoted := m.Phase == meta.MirrorPromoted
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.Reversed {
			continue
		}
		r.Topics = append(r.Topics, api.ReversedTopic{
			ID: t.Mirror.SourceID[:], SourceID: t.ID[:], Ends: t.Mirror.Ends, Opened: !t.Mirrored(),
		})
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
	// Groups are not compared after the switch. Offsets that only wait for records arrive before it.
	v := s.worker(a.Name).snapshot()
	a.result.LeftOut = slices.DeleteFunc(v.gaps(img, m), func(n api.MirrorNotice) bool {
		return n.Kind == api.NoticeOffsets && !v.groups[n.Name].ahead
	})
	before, after := config.ResolveMirror(m.Settings), config.ResolveMirror(meta.Altered(m.Settings, a.Settings, false))
	var names []string
	for t := range img.MirrorTopics(m.Name) {
		if names = append(names, t.Name); before.CopiesTopic(t.Name) && !after.CopiesTopic(t.Name) {
			return fmt.Errorf("a reversal switches all topics of a mirror, but the patterns leave out %s. To move only "+
				"some topics, run `balsa mirror promote %s --topics PATTERN`", t.Name, m.Name)
		}
	}
	req := reversalOf(img, m)
	if len(req.Topics) == 0 {
		return fmt.Errorf("mirror %s has no topics to reverse. To switch back, run `balsa mirror reverse` in the other "+
			"cluster", m.Name)
	}
	req.Name, req.DefaultName, req.Settings = cmp.Or(a.MirrorChange.Name, m.Reverse), m.Name, map[string]*string{}
	if excluded, ok := m.Settings[config.MirrorPropertiesExclude]; ok { // an older source may ignore the defaults
		req.Settings[config.MirrorPropertiesExclude] = &excluded
	}
	maps.Copy(req.Settings, a.Settings)
	req.Defaults, req.Step, req.DryRun = reverseDefaults(img, m), api.ReversalBegin, a.DryRun
	src, err := s.connect(ctx, m.Name, m.Settings, m.SourceClusterID)
	if err != nil {
		return fmt.Errorf("%w. Without the source, only `balsa mirror failover %s` is possible", err, m.Name)
	}
	defer src.Close()
	if err := s.checkDifferences(ctx, a, src, img, m); err != nil && src.balsa {
		return err
	}
	s.switching.Lock()
	defer s.switching.Unlock()
	defer s.worker(a.Name).kick() // After a failure, the next round opens the source again (rule M18).
	result, err := src.reverse(ctx, req)
	if err != nil {
		return err
	}
	err = s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		c.State.Reverse = result.Name
		c.Disown = append(c.Disown, unwanted[bool](m, fenceDue, nil)...)
		return s.beginPromotion(a, img, m, c, progress)
	})
	a.result.Topics = names
	return err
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
	reverseRenaming(settings, m)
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
			local, _ := w.source.names.local(name)
			if t := img.Topic(local); t != nil && t.Mirror != nil && t.Mirror.Name == w.name {
				relink(c, t, func(link *meta.TopicMirror) { link.Reversed = true })
			}
		}
		c.State.Reverse = ""
		return nil
	})
}
