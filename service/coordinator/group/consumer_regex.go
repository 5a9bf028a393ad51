package group

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// regexMatches holds the topics that a subscribed regular expression matches in one version of the metadata.
type regexMatches struct {
	matches func(topic string) bool
	group   string // whose names of the topics are matched
	image   *meta.Image
	topics  []string // sorted
}

// update returns the sorted names of the matching topics, which are valid until the next call. It tests only the topics
// that have changed since the last call.
func (m *regexMatches) update(img *meta.Image) []string {
	// A team's names for shared topics are in the parameters.
	isTeam := meta.QualifierOf(m.group) != meta.DefaultVHost
	if isTeam && m.image != nil && m.image.Parameters != img.Parameters {
		m.image = nil
		m.topics = nil
	}

	removed := map[string]bool{}
	var added []string
	for _, c := range img.TopicChanges(m.image) {
		if c.Old != nil && c.New != nil && c.Old.Name == c.New.Name {
			continue
		}
		if c.Old != nil {
			removed[c.Old.Name] = true
		}
		if c.New == nil {
			continue
		}
		if name, ok := localTopic(img, m.group, c.New.Name); ok && m.matches(name) {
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
