package schema

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/rest"
	"github.com/balsa-broker/balsa/service/schema/store"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

// The records of a shared topic have the IDs of its owner's registry. So have those of a team's queue that is, or once
// was, validated with the cluster's registry. A request that names such a topic is answered from an excerpt of that
// registry, so no route can reach its other schemas.

// referenceMark separates the name of a shared topic from the name of a subject to which its schemas refer. Topics
// cannot have this character.
const referenceMark = "@"

// sharedTopic returns the team's name for the topic of a call if another registry may have its schemas, or "". The view
// is the team's own, and may be outdated or nil.
func (s *instance) sharedTopic(view *topiclog.View, c *call) string {
	if c.share != "" || s.vhost == meta.DefaultVHost {
		return c.share
	}
	subject := c.request.Subject()
	name, _, isReference := strings.Cut(subject.Name, referenceMark)
	if !isReference {
		name = registry.TopicOf(subject)
	}

	// The team can register its own subjects for a queue, so only decoders are sent to the cluster's registry.
	img := s.o.Node.Image()
	decodes := isReference || (c.request.Kind == rest.ByID && !hasSubjects(view, name))
	if img.SharedTopic(s.vhost, name) == nil && (!decodes || s.formerQueue(img, name) == nil) {
		return ""
	}
	return name
}

// formerQueue returns the team's queue or stream of a name, if the cluster's registry has another name for it.
func (s *instance) formerQueue(img *meta.Image, name string) *meta.Topic {
	t := img.Topic(img.StoredTopicName(s.vhost, name))
	if t == nil || s.vhost == meta.DefaultVHost || t.VHost() != s.vhost || meta.QualifierOf(t.Name) == s.vhost {
		return nil
	}
	return t
}

// hasSubjects reports whether a view, which may be nil, has a subject that is named after a topic.
func hasSubjects(view *topiclog.View, topic string) bool {
	covers := func(key bool) bool { return registry.Covers(view.State, frame.Use{Topic: topic, Key: key}) }
	return view != nil && (covers(false) || covers(true))
}

// staysInCluster reports whether only the cluster's registry has subjects for a queue of the team.
func (s *instance) staysInCluster(ctx context.Context, name string, t *meta.Topic) (bool, error) {
	own, err := s.catchUp(ctx)
	if err != nil || hasSubjects(own, name) {
		return false, err
	}
	view, err := s.root.catchUp(ctx)
	return err == nil && hasSubjects(view, t.Name), err
}

// excerptFor returns the schemas that the records of a topic may have. The topic is called original in the state, and
// name in the excerpt.
func excerptFor(state *store.State, original, name string, withRecordNames bool) *store.State {
	prefix := original
	if withRecordNames {
		prefix = ""
	}
	return state.Excerpt(prefix, func(subject store.Subject) (string, bool) {
		// The rest of a subject is "key", "value" or the name of a record, none of which has a hyphen.
		if rest, ok := strings.CutPrefix(subject.Name, original+"-"); (ok && !strings.Contains(rest, "-")) ||
			subject.Name == original {
			return name + strings.TrimPrefix(subject.Name, original), true
		}
		return name + referenceMark + subject.Name, withRecordNames && !strings.Contains(subject.Name, "-")
	})
}

// namesSubjectsAfterRecords reports whether a topic's settings say that its records may have the schema of any subject
// that is named after a record.
func namesSubjectsAfterRecords(t *meta.Topic) bool {
	// The strategies count even without validation.
	settings := maps.Clone(t.Configs)
	settings[config.KeyValidation], settings[config.ValueValidation] = "true", "true"
	rules := config.SchemaRulesOf(settings)
	return rules.Key == config.RecordNameStrategy || rules.Value == config.RecordNameStrategy
}

// answerShared answers a call about the topic that sharedTopic has named.
func (s *instance) answerShared(ctx context.Context, c *call, name string) (any, error) {
	// The share and the permission are checked against current metadata, and the subjects against the owner's whole
	// log.
	if err := s.o.Node.Lease.AwaitLease(ctx); err != nil {
		return nil, err
	}
	img := s.o.Node.Image()
	former := s.formerQueue(img, name)
	if former != nil && c.share == "" {
		stays, err := s.staysInCluster(ctx, name, former)
		if err != nil {
			return nil, err
		}
		if !stays {
			return s.answer(ctx, c)
		}
	}
	if err := s.session(nil, c).RequireTopic(name); err != nil {
		return nil, err
	}

	// Find the registry, and its name for the topic.
	var owner *instance
	var original string
	t := img.SharedTopic(s.vhost, name)
	switch {
	case t != nil:
		owner = s.in(t.VHost())
		original, _ = img.LocalTopicName(t.VHost(), t.Name)
	case former != nil:
		owner, original = s.root, former.Name
	}
	switch kind := c.request.Kind; {
	case owner == nil:
		return nil, registry.Code(http.StatusNotFound).Errorf("No topic is shared under the name '%.300s'.", name)
	case kind == rest.Change || kind == rest.Removal || kind == rest.Cluster:
		return nil, registry.NotPermitted.Errorf("The schemas of the topic %s are in another registry, so they can "+
			"only be read.", name)
	}
	view, err := owner.catchUp(ctx)
	if err != nil {
		return nil, err
	}

	// The excerpt has only what the client may read, so its session needs no guard. The team sets the settings of its
	// own queue, so those must not widen the excerpt.
	excerpt := excerptFor(view.State, original, name, t != nil && namesSubjectsAfterRecords(t))
	value, err := s.run(ctx, &registry.Session{State: excerpt, ReadOnly: "the topic is shared"}, c)

	// After "not found", a decoder would look the ID up in the taker's own registry, where it means another schema.
	if e, ok := errors.AsType[*api.RegistryError](err); ok && c.request.Kind == rest.ByID &&
		e.Code == int(registry.SchemaNotFound) {
		return nil, registry.Forbidden.Errorf("The shared topic %s has no such schema under its subjects. If they are "+
			"named after records, its owner must set %s.", name, config.ValueStrategy)
	}
	return value, err
}
