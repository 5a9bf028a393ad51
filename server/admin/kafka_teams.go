package admin

import "github.com/balsa-broker/balsa/cluster/meta"

// The labels of /metrics/kafka whose values belong to a team.
const (
	topicLabel = "topic"
	groupLabel = "consumergroup"
)

// teamNames limits /metrics/kafka to a team, with the names that its Kafka clients use.
type teamNames struct {
	img  *meta.Image
	team string
}

// local translates the value of a label. It returns false if the team has no such name.
func (n teamNames) local(label, stored string) (string, bool) {
	switch label {
	case topicLabel:
		return n.img.LocalTopicName(n.team, stored)
	case groupLabel:
		owner, name := meta.SplitQualified(stored)
		return name, owner == n.team
	}
	return stored, true
}

// filter turns a filter for the team's names into one for stored names.
func (n teamNames) filter(label string, wanted func(name string) bool) func(stored string) bool {
	return func(stored string) bool {
		name, own := n.local(label, stored)
		return own && wanted(name)
	}
}
