package group

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// regexMatches holds the topics that a subscribed regular expression matches in one version of the metadata.
type regexMatches struct {
	matches func(topic string) bool
	image   *meta.Image
	topics  []string // sorted
}

// update returns the sorted names of the matching topics, which are valid until the next call. It tests only the topics
// that have changed since the last call.
func (m *regexMatches) update(img *meta.Image) []string {
	removed := map[string]bool{}
	var added []string
	for _, c := range img.TopicChanges(m.image) {
		if c.Old != nil && c.New != nil && c.Old.Name == c.New.Name {
			continue
		}
		if c.Old != nil {
			removed[c.Old.Name] = true
		}
		if c.New != nil && m.matches(c.New.Name) {
			added = append(added, c.New.Name)
		}
	}
	m.image = img
	if len(removed) > 0 {
		m.topics = slices.DeleteFunc(m.topics, func(name string) bool { return removed[name] })
	}
	if len(added) > 0 {
		m.topics = append(m.topics, added...)
		slices.Sort(m.topics)
	}
	return m.topics
}
