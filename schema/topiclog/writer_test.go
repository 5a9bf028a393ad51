package topiclog

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestOnlyACompletePromotionIsTrusted(t *testing.T) {
	for _, c := range []struct {
		link       *meta.TopicMirror
		incomplete bool
	}{
		{nil, false},
		{&meta.TopicMirror{Name: "old"}, false},
		{&meta.TopicMirror{Name: "old", Forced: true}, true},
		{&meta.TopicMirror{Name: "old", FailedOver: true}, true},
		{&meta.TopicMirror{}, true}, // The deletion of a mirror erases how it was promoted.
	} {
		topic := &meta.Topic{Partitions: make([]meta.Partition, 1), Mirror: c.link}
		if mayLackRecords(meta.NewImage(), topic) != c.incomplete {
			t.Errorf("%+v: want %v", c.link, c.incomplete)
		}
	}
}
