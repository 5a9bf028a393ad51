package mirror

import (
	"cmp"
	"context"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A link is deleted with its topic, so a mirror also remembers its topics among its keys.

func promotedKey(name string, sourceID meta.TopicID) string {
	return ownedKey(promotedTopic, name, string(sourceID[:]))
}

// isLinked reports whether a local topic, which may be nil, stands for the source's topic of the same name. A promoted
// topic does not stand for a successor.
func (r *round) isLinked(t *meta.Topic, mirror string) bool {
	if t == nil || t.Mirror == nil || t.Mirror.Name != mirror {
		return false
	}
	from := r.source[t.Name]
	switch {
	case t.Mirrored() || from == nil:
		return true
	case t.Mirror.SourceID == meta.TopicID{}:
		return !strings.HasPrefix(t.Mirror.Stopped, sourceChanged)
	}
	return t.Mirror.SourceID == from.id
}

// hasLeft reports whether a topic of the source has been promoted here. The mirror may be nil.
func (r *round) hasLeft(m *meta.Mirror, name string) bool {
	return m != nil && r.source[name] != nil && owns(m, promotedKey(name, r.source[name].id))
}

// rememberTopics records the linked topics, and forgets those that the source no longer has.
func (w *worker) rememberTopics(ctx context.Context, r *round) error {
	img := w.node.Image()
	m := w.mirror(img)
	if m == nil {
		return nil
	}
	var keys []string
	valid := map[string]bool{}
	for name, from := range r.source {
		t, key := img.Topic(name), copiedTopic+name
		linked := r.isLinked(t, w.name)
		if (linked && !t.Mirrored()) || (!linked && r.hasLeft(m, name)) {
			key = promotedKey(name, from.id)
		} else if !r.selects(name) {
			continue
		}
		if valid[key] = true; linked && !owns(m, key) {
			keys = append(keys, key)
		}
	}
	gone := append(unwanted(m, copiedTopic, valid), unwanted(m, promotedTopic, valid)...)
	for name, kept := range keptTopics(m) {
		if t := img.Topic(name); !r.selects(name) || (t != nil && t.ID != kept.ID) {
			gone = append(gone, kept.key)
		}
	}
	return cmp.Or(w.setOwned(ctx, keys, true), w.setOwned(ctx, gone, false))
}

// deletedCopies lists the copies that no round has created again (rule M16), except those that are listed already.
func deletedCopies(img *meta.Image, m *meta.Mirror, listed map[string]bool) (notices []api.MirrorNotice) {
	for key := range m.Owned {
		name, ok := strings.CutPrefix(key, copiedTopic)
		if t := img.Topic(name); ok && m.Phase.Copies() && !listed[name] && (t == nil || t.Mirror == nil) {
			notices = append(notices,
				api.MirrorNotice{Kind: api.NoticeTopic, Name: name, Reason: "its copy was deleted in this cluster"})
		}
	}
	return notices
}
