package mirror

import (
	"context"
	"encoding/json"
	"maps"
	"strings"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// keptTopic is what a reset passes from a topic to its next copy, because the source cannot bring it back. From before
// the deletion until the copy exists, it is stored as JSON in a key of the class resetTopic.
type keptTopic struct {
	Name     string            `json:"name"`
	ID       meta.TopicID      `json:"id"` // of the deleted topic
	Replicas int               `json:"replicas"`
	Settings map[string]string `json:"settings"` // the overrides that the mirror does not copy

	key string
}

// keptTopics returns what a mirror keeps, by the names of the topics. The mirror may be nil.
func keptTopics(m *meta.Mirror) map[string]keptTopic {
	all := map[string]keptTopic{}
	if m == nil {
		return all
	}
	for key := range m.Owned {
		kept := keptTopic{key: key}
		if text, ok := strings.CutPrefix(key, resetTopic); ok && json.Unmarshal([]byte(text), &kept) == nil {
			all[kept.Name] = kept
		}
	}
	return all
}

// keep stores what the next copies of topics keep.
func (s *Service) keep(ctx context.Context, a *action, topics []*meta.Topic) error {
	return s.apply(ctx, a, func(_ *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		earlier, selected := keptTopics(m), config.ResolveMirror(m.Settings)
		for _, t := range topics {
			kept := keptTopic{Name: t.Name, ID: t.ID, Settings: maps.Clone(t.Configs)}
			kept.Replicas = t.Partitions[0].ReplicationFactor()
			maps.DeleteFunc(kept.Settings, func(name, _ string) bool {
				return selected.CopiesProperty(name) || isDeclaration(name)
			})
			text, _ := json.Marshal(kept) // cannot fail
			c.Disown, c.Own = append(c.Disown, earlier[t.Name].key), append(c.Own, resetTopic+string(text))
		}
		return nil
	})
}

// applyTo adds what is kept to a new copy, unless the source or the mirror decides it. The zero value adds nothing.
func (k keptTopic) applyTo(spec *admin.TopicSpec, img *meta.Image) {
	for name, value := range k.Settings {
		if _, copied := spec.Configs[name]; !copied {
			spec.Configs[name] = value
		}
	}
	if k.Replicas > 0 && spec.ReplicationFactor < 0 {
		spec.ReplicationFactor = int16(min(k.Replicas, len(img.Brokers)))
	}
}

// advice says how to get past kept settings that may be the reason why a copy is refused.
func (k keptTopic) advice() string {
	if k.Name == "" {
		return ""
	}
	return " (The copy keeps the replication factor and the local settings of the topic that was reset. " +
		"To change them, create the topic here, and reset it with --force.)"
}
