package replica

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// topicConfigs holds the resolved settings of the topics that have an open replica. A topic's settings never return to
// those of an older image. It is safe for concurrent use.
type topicConfigs struct {
	resolve func(*meta.Topic) config.Topic // called with mu held

	mu      sync.Mutex // guards the fields below; it may be taken while Table.mu is held
	byTopic map[meta.TopicID]*atomic.Pointer[config.Topic]
	image   *meta.Image // the last one that follow has handled, or nil
}

func newTopicConfigs(resolve func(*meta.Topic) config.Topic) *topicConfigs {
	return &topicConfigs{resolve: resolve, byTopic: map[meta.TopicID]*atomic.Pointer[config.Topic]{}}
}

// of returns a function that reads a topic's present settings without a lock.
func (tc *topicConfigs) of(t *meta.Topic) func() config.Topic {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	c := tc.byTopic[t.ID]
	if c == nil {
		// t may be from an image before the last call of follow, which skipped the topic.
		if tc.image != nil {
			t = cmp.Or(tc.image.TopicByID(t.ID), t)
		}
		c = &atomic.Pointer[config.Topic]{}
		c.Store(new(tc.resolve(t)))
		tc.byTopic[t.ID] = c
	}
	return func() config.Topic { return *c.Load() }
}

// forget drops the settings of a deleted topic.
func (tc *topicConfigs) forget(id meta.TopicID) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	delete(tc.byTopic, id)
}

// follow resolves the settings that differ between two images again, and returns their topics.
func (tc *topicConfigs) follow(old, next *meta.Image) (changed []*meta.Topic) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	tc.image = next
	for _, change := range next.TopicChanges(old) {
		t, c := change.New, tc.byTopic[change.ID()]
		if t == nil || c == nil || (change.Old != nil && sameConfig(t, change.Old)) {
			continue
		}
		c.Store(new(tc.resolve(t)))
		changed = append(changed, t)
	}
	return changed
}

// followAll resolves the settings of every topic again, after a change of the defaults or of the policies.
func (tc *topicConfigs) followAll(next *meta.Image) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	tc.image = next
	for id, c := range tc.byTopic {
		if t := next.TopicByID(id); t != nil {
			c.Store(new(tc.resolve(t)))
		}
	}
}

// sameConfig reports whether two versions of a topic resolve to the same configuration.
func sameConfig(a, b *meta.Topic) bool {
	return maps.Equal(a.Configs, b.Configs) && a.MirrorLink() == b.MirrorLink()
}
