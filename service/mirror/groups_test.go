package mirror

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// imageWithCopy makes an image with one mirrored topic. The result changes its link, and returns the next image.
func imageWithCopy(t *testing.T, id meta.TopicID) func(reverse string, change func(*meta.TopicMirror)) *meta.Image {
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.MirrorLevel}}
	apply := func(c meta.Command) {
		t.Helper()
		next, _, err := meta.Apply(img, img.Version+1, c)
		testkit.Must(t, err)
		img = next
	}
	update := func(reverse string, change func(*meta.TopicMirror)) *meta.Image {
		t.Helper()
		c := meta.UpdateMirror{Name: "old", Revision: img.Mirror("old").Revision, State: meta.MirrorState{Reverse: reverse}}
		relink(&c, img.TopicByID(id), change)
		apply(c)
		return img
	}
	apply(meta.RegisterBroker{Broker: meta.Broker{Incarnation: 1, Features: map[string]meta.FeatureRange{
		meta.FeatureBalsa: {Max: meta.BalsaLevel},
	}}})
	apply(meta.CreateMirror{Name: "old", SourceClusterID: "source"})
	apply(meta.CreateMirroredTopic{
		ID: id, Name: "orders", Partitions: [][]int32{{0}},
		Mirror: "old",
	})
	return update
}

// An idle partition learns of a deletion only after seconds, and a switch would bring the records back.
func TestRoundWaitsForDeletions(t *testing.T) {
	id := meta.TopicID{1}
	update := imageWithCopy(t, id)
	r := &round{balsa: true, copies: map[meta.TopicID]*copyRead{id: {starts: []int64{5}, ends: []int64{9}}}}
	for floor, waits := range map[int64]bool{4: true, 5: false} {
		img := update("", func(link *meta.TopicMirror) { link.Ends = []int64{floor} })
		at := &progress{Generation: img.TopicByID(id).Mirror.Generation, End: 9, Current: true}
		if _, lacking := r.arrived(img, progressMap{{Topic: id}: at}); (lacking != "") != waits {
			t.Errorf("floor %d: waits for %q", floor, lacking)
		}
	}
}

func TestRuleM7ReversalHoldsBackOffsetsOfPromotedTopics(t *testing.T) {
	id := meta.TopicID{1}
	update := imageWithCopy(t, id)
	update("", func(link *meta.TopicMirror) { link.Phase = meta.MirrorOpening })
	img := update("back", func(link *meta.TopicMirror) { link.Phase, link.Ends = meta.MirrorPromoted, []int64{10} })
	r := &round{copies: map[meta.TopicID]*copyRead{id: {ends: []int64{12}}}}
	if r.promotedAreWhole(img) {
		t.Error("offsets are copied although the source may have other records beyond the promotion")
	}
	img = update("", func(link *meta.TopicMirror) { link.Reversed = true })
	if !r.promotedAreWhole(img) {
		t.Error("offsets are held back although the source follows this cluster")
	}
}
