package mirror

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestRuleM7ReversalHoldsBackOffsetsOfPromotedTopics(t *testing.T) {
	img, id := meta.NewImage(), meta.TopicID{1}
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.MirrorLevel}}
	apply := func(c meta.Command) {
		t.Helper()
		var err error
		img, _, err = meta.Apply(img, img.Version+1, c)
		testkit.Must(t, err)
	}
	update := func(reverse string, change func(*meta.TopicMirror)) {
		t.Helper()
		c := meta.UpdateMirror{Name: "old", Revision: img.Mirror("old").Revision, State: meta.MirrorState{Reverse: reverse}}
		relink(&c, img.TopicByID(id), change)
		apply(c)
	}
	apply(meta.RegisterBroker{Broker: meta.Broker{Incarnation: 1, Features: map[string]meta.FeatureRange{
		meta.FeatureBalsa: {Max: meta.BalsaLevel},
	}}})
	apply(meta.CreateMirror{Name: "old", SourceClusterID: "source"})
	apply(meta.CreateMirroredTopic{
		CreateTopic:  meta.CreateTopic{ID: id, Name: "orders", Partitions: [][]int32{{0}}},
		MirrorOrigin: meta.MirrorOrigin{Mirror: "old"},
	})
	update("", func(link *meta.TopicMirror) { link.Phase = meta.MirrorOpening })
	update("back", func(link *meta.TopicMirror) { link.Phase, link.Ends = meta.MirrorPromoted, []int64{10} })
	r := &round{copies: map[meta.TopicID]*copyRead{id: {ends: []int64{12}}}}
	if r.promotedAreWhole(img) {
		t.Error("offsets are copied although the source may have other records beyond the promotion")
	}
	update("", func(link *meta.TopicMirror) { link.Reversed = true })
	if !r.promotedAreWhole(img) {
		t.Error("offsets are held back although the source follows this cluster")
	}
}
