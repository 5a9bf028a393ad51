package topiclog

import (
	"slices"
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

// A backup can be restored more than once, while the records that were written after an earlier restore remain.
func TestCopiesOfOneLogContinueWithDistantIDs(t *testing.T) {
	var skips []int32
	for i := range 20 {
		skip := skippedIDs(lineage{topic: meta.TopicID{byte(i)}}.in("cluster"))
		near := func(other int32) bool { return max(skip-other, other-skip) < 100 }
		if skip < minSkippedIDs || slices.ContainsFunc(skips, near) {
			t.Errorf("copy %d skips %d IDs, and earlier ones %v", i, skip, skips)
		}
		skips = append(skips, skip)
	}
}
