package schema

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/rest"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// The records of a shared topic have the IDs of its owner's registry. A request that names such a topic is answered
// from an excerpt of that registry, so no route can reach the owner's other schemas.

// referenceMark separates the name of a shared topic from the name of a subject to which its schemas refer. Topics
// cannot have this character.
const referenceMark = "@"

// sharedTopic returns the taker's name for the shared topic that a call is about, or "".
func (s *instance) sharedTopic(c *call) string {
	if c.share != "" || s.vhost == meta.DefaultVHost {
		return c.share
	}
	subject := c.request.Subject()
	name, _, isReference := strings.Cut(subject.Name, referenceMark)
	if !isReference {
		name = registry.TopicOf(subject)
	}
	if s.o.Node.Image().SharedTopic(s.vhost, name) == nil {
		return ""
	}
	return name
}

// answerShared answers a call about the topic that the team has taken under a name.
func (s *instance) answerShared(ctx context.Context, c *call, name string) (any, error) {
	// The share and the permission are checked against current metadata, and the subjects against the owner's whole
	// log.
	if err := s.o.Node.Lease.AwaitLease(ctx); err != nil {
		return nil, err
	}
	if err := s.session(nil, c).RequireTopic(name); err != nil {
		return nil, err
	}
	img := s.o.Node.Image()
	t := img.SharedTopic(s.vhost, name)
	var owner *instance
	if t != nil {
		owner = s.in(t.VHost())
	}
	switch kind := c.request.Kind; {
	case owner == nil:
		return nil, registry.Code(http.StatusNotFound).Errorf("No topic is shared under the name '%.300s'.", name)
	case kind == rest.Change || kind == rest.Removal || kind == rest.Cluster:
		return nil, registry.NotPermitted.Errorf("The topic %s is shared by another team, so its schemas can only be "+
			"read.", name)
	}
	view, err := owner.catchUp(ctx)
	if err != nil {
		return nil, err
	}

	// The excerpt has only what the client may read, so its session needs no guard.
	original, _ := img.LocalTopicName(t.VHost(), t.Name)
	excerpt := view.State.Excerpt(original, func(subject store.Subject) (string, bool) {
		if registry.TopicOf(subject) == original {
			return name + strings.TrimPrefix(subject.Name, original), true
		}
		return name + referenceMark + subject.Name, false
	})
	value, err := s.run(ctx, &registry.Session{State: excerpt, ReadOnly: "the topic is shared"}, c)

	// After "not found", a decoder would look the ID up in the taker's own registry, where it means another schema.
	if e, ok := errors.AsType[*api.RegistryError](err); ok && c.request.Kind == rest.ByID &&
		e.Code == int(registry.SchemaNotFound) {
		return nil, registry.Forbidden.Errorf("The shared topic %s has no such schema under its subjects.", name)
	}
	return value, err
}
