package group

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The requests of a team arrive with stored names. Two things cannot be translated before, and keep the team's names:
// the opaque subscriptions and assignments of the classic protocol, and regular expressions. The qualifier of the
// group says whose names they are.

// storedTopic returns the stored name of a topic that a classic member has named.
func (d *draft) storedTopic(name string) string {
	return d.image.StoredTopicName(d.image.VHostOfName(d.id), name)
}

// localTopic is the inverse of storedTopic, for any group.
func localTopic(img *meta.Image, group, stored string) (name string, ok bool) {
	return img.LocalTopicName(img.VHostOfName(group), stored)
}

// storedTopics is storedTopic for a subscription. The result is sorted and has no duplicates.
func (d *draft) storedTopics(names []string) []string {
	var stored []string
	for _, name := range names {
		stored = append(stored, d.storedTopic(name))
	}
	slices.Sort(stored)
	return slices.Compact(stored)
}
