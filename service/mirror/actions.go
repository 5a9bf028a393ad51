package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// The operations of the API. Any broker accepts them, and the controller's leader runs them. Only older
// brokers call methodCreate.
var (
	methodCreate = method[api.NewMirror, *api.Mirror]("create")
	methodChange = method[changeRequest, *api.MirrorResult]("change")
)

// Create checks that the source can be reached, and creates a mirror. It runs on this broker, which repeats the
// command if the controller fails.
func (s *Service) Create(ctx context.Context, m api.NewMirror) (*api.Mirror, error) {
	if s.node.Image().Parameters.Get(meta.MoveKey(meta.DefaultVHost, m.Name)) != "" {
		return nil, fmt.Errorf("a mirror of RabbitMQ has the name %s", m.Name)
	}
	addresses, err := s.createMirror(ctx, m, "", false)
	if err != nil {
		return nil, err
	}
	img := s.node.Image()
	created, err := img.FindMirror(m.Name)
	if err != nil {
		return nil, err
	}
	status := new(view).describe(img, created, false)
	status.Source = strings.Join(addresses, ",")
	return status, nil
}

// Change applies an action to a mirror.
func (s *Service) Change(
	ctx context.Context, name string, do api.MirrorAction, change api.MirrorChange,
) (*api.MirrorResult, error) {
	req := changeRequest{Name: name, Do: do, MirrorChange: change}
	return methodChange.CallController(ctx, peers{s.node}, electionWait, req, nil)
}

// newMirror returns the command that creates a mirror, without the ID of its source.
func newMirror(name string, settings map[string]string) meta.CreateMirror {
	return meta.CreateMirror{
		Name: name, SourceClusterID: "unknown", Settings: settings, At: time.Now().UnixMilli(),
		// A cluster has allocated far fewer producer IDs than this, unless it has skipped a random number too
		// (rule M11).
		SkipProducerBlocks: 1<<30 + rand.Int64N(1<<33),
	}
}

// createMirror returns the bootstrap addresses of the new mirror. If clusterID is empty, any source is accepted.
func (s *Service) createMirror(ctx context.Context, m api.NewMirror, clusterID string, dryRun bool) ([]string, error) {
	c := newMirror(m.Name, m.Settings)
	switch old := s.node.Image().Mirror(m.Name); {
	case old == nil && time.Since(time.UnixMilli(m.At)).Abs() < time.Minute: // unless the client's clock is wrong
		c.At = m.At
	case old != nil && old.CreatedAt == m.At && maps.Equal(old.Settings, m.Settings): // the response was lost
		c.At, c.SourceClusterID = m.At, old.SourceClusterID
	}
	if _, err := meta.NewDraft(s.node.Image()).Apply(c); err != nil {
		return nil, err
	}
	src, err := s.tryConnection(ctx, m.Name, m.Settings, clusterID)
	if err != nil {
		return nil, err
	}
	defer src.Close()
	if clusterID == "" { // the former source of a reversal has the records already
		if err := s.checkSecurity(ctx, src, config.ResolveMirror(m.Settings)); err != nil {
			return nil, err
		}
		if err := checkQueues(ctx, src, s.node.Image(), m); err != nil {
			return nil, err
		}
	}
	c.SourceClusterID = src.id
	if _, err := meta.NewDraft(s.node.Image()).Apply(c); err != nil || dryRun {
		return src.addresses, err
	}
	return src.addresses, s.node.Metadata.Change(ctx, c)[0]
}

// tryConnection checks the settings of a mirror, and connects to its source with them.
func (s *Service) tryConnection(
	ctx context.Context, name string, settings map[string]string, clusterID string,
) (*source, error) {
	if err := config.ValidateMirror(settings); err != nil {
		return nil, err
	}
	if err := checkRenaming(s.node.Image(), settings); err != nil {
		return nil, err
	}
	if err := s.checkFiles(ctx, name, settings); err != nil {
		return nil, err
	}
	return s.connect(ctx, name, settings, clusterID)
}

type changeRequest struct {
	Name             string           `json:"mirror"`
	Do               api.MirrorAction `json:"action"`
	api.MirrorChange `json:"change"`
}

// action is a changeRequest in progress.
type action struct {
	changeRequest
	config *config.Mirror // of the mirror when the action began
	result api.MirrorResult
}

// whole reports whether the action applies to the whole mirror.
func (a *action) whole() bool { return a.Topics == "" }

// selectTopics returns the mirror's topics that match the action's pattern and are eligible, and notes them in the
// result. A pattern that matches none of the mirror's topics is an error.
func (a *action) selectTopics(img *meta.Image, eligible func(*meta.Topic) bool) (topics []*meta.Topic, err error) {
	patterns, err := a.config.CompilePatterns(cmp.Or(a.Topics, ".*"))
	if err != nil {
		return nil, err
	}
	a.result.Topics = []string{}
	matched := a.whole()
	for t := range img.MirrorTopics(a.Name) {
		if !patterns.Match(t.Name) {
			continue
		}
		matched = true
		if eligible(t) {
			topics, a.result.Topics = append(topics, t), append(a.result.Topics, t.Name)
		}
	}
	if !matched {
		return nil, a.noMatch()
	}
	return topics, nil
}

func (a *action) noMatch() error {
	return fmt.Errorf("no topic of mirror %s matches %.100q; `balsa mirror status %[1]s` lists the topics",
		a.Name, a.Topics)
}

// apply is like update, but only calls edit in a dry run.
func (s *Service) apply(ctx context.Context, a *action, edit editor) error {
	return s.update(ctx, a.Name, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		if err := edit(img, m, c); err != nil || !a.DryRun {
			return err
		}
		return errUnchanged
	})
}

func (s *Service) change(ctx context.Context, req changeRequest) (*api.MirrorResult, error) {
	run := map[api.MirrorAction]func(context.Context, *action) error{
		api.MirrorAlter: s.alter, api.MirrorPause: s.pause, api.MirrorResume: s.pause, api.MirrorPromote: s.promote,
		api.MirrorCancel: s.cancelPromotion, api.MirrorFailover: s.failover, api.MirrorReverse: s.reverse,
		api.MirrorReset: s.reset, api.MirrorRescue: s.rescue, api.MirrorDelete: s.delete,
	}[req.Do]
	if run == nil {
		return nil, fmt.Errorf("a mirror has no action %.100q", req.Do)
	}
	m, err := s.node.Image().FindMirror(req.Name)
	if err != nil {
		return nil, err
	}
	if err := checkSameNames(m, req); err != nil {
		return nil, err
	}
	selects := []api.MirrorAction{
		api.MirrorPromote, api.MirrorCancel, api.MirrorFailover, api.MirrorReset, api.MirrorRescue,
	}
	if req.Topics != "" && !slices.Contains(selects, req.Do) {
		return nil, fmt.Errorf("%s applies to the whole mirror, so it accepts no --topics", req.Do)
	}
	a := &action{changeRequest: req, config: config.ResolveMirror(m.Settings)}
	a.result.Topics = []string{}
	if err := run(ctx, a); err != nil {
		return nil, err
	}
	s.worker(a.Name).kick()
	if req.Do != api.MirrorDelete {
		status, err := s.status(ctx, statusRequest{Name: a.Name})
		if err != nil {
			return nil, err
		}
		a.result.Mirror = *status
	}
	return &a.result, nil
}

// alter changes settings. It tries the connection only if that has changed, so it also works while the source is down.
func (s *Service) alter(ctx context.Context, a *action) error {
	return s.apply(ctx, a, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		c.State.Settings = meta.Altered(m.Settings, a.Settings, false)
		if maps.Equal(connectionSettings(m.Settings), connectionSettings(c.State.Settings)) {
			return config.ValidateMirror(c.State.Settings)
		}
		src, err := s.tryConnection(ctx, m.Name, c.State.Settings, m.SourceClusterID)
		if err == nil {
			src.Close()
		}
		return err
	})
}

// connectionSettings returns the settings of a mirror that concern the connection to its source.
func connectionSettings(settings map[string]string) map[string]string {
	settings = maps.Clone(settings)
	maps.DeleteFunc(settings, func(name, _ string) bool { return strings.HasPrefix(name, "mirror.") })
	return settings
}

// pause pauses or resumes a mirror. When it returns, no broker starts another fetch for a paused mirror.
func (s *Service) pause(ctx context.Context, a *action) error {
	err := s.apply(ctx, a, func(_ *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		if c.State.Paused = a.Do != api.MirrorResume; c.State.Paused {
			return checkNotReversing(m)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.node.Lease.Everywhere(ctx)
}

func checkNotReversing(m *meta.Mirror) error {
	if m.Reverse != "" {
		return fmt.Errorf("mirror %s is being reversed; wait for that, or run `balsa mirror cancel %[1]s`", m.Name)
	}
	return nil
}

// sentence turns an error into a sentence for the status.
func sentence(err error) string {
	text := err.Error()
	return strings.ToUpper(text[:1]) + text[1:] + "."
}
