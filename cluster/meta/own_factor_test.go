package meta

import "testing"

// restoredWithOneReplica returns a cluster of one broker, whose topic of two partitions grows back to a factor.
func restoredWithOneReplica(t *testing.T, factor int) (*world, TopicID) {
	w, id := &world{t: t, img: NewImage()}, TopicID{1}
	w.must(registerAtKeptLevel(1))
	w.must(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel, FeatureBalsa: KeptLevel}})
	w.must(SetParameters{Changes: []Parameter{OwnFactorParameter(id, factor)}})
	w.must(CreateTopic{ID: id, Name: "orders", Partitions: [][]int32{{1}, {1}}, DefaultFactor: true})
	return w, id
}

func registerAtKeptLevel(id int32) RegisterBroker {
	features := map[string]FeatureRange{FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureBalsa: {0, KeptLevel}}
	return RegisterBroker{Broker: Broker{ID: id, Incarnation: 1, Features: features}}
}

func TestRestoredTopicGrowsToItsOwnFactor(t *testing.T) {
	for _, c := range []struct{ own, byDefault int }{{5, 3}, {3, 1}, {2, 3}} {
		w, id := restoredWithOneReplica(t, c.own)
		for broker := int32(2); broker <= 6; broker++ {
			w.must(registerAtKeptLevel(broker))
		}
		led := func(TopicID, int32) bool { return true }
		for _, raise := range Raise(w.img, c.byDefault, 8, w.img.Unfenced, led, Space{}) {
			w.must(raise)
		}

		topic := w.img.TopicByID(id)
		for _, p := range topic.Partitions {
			if len(p.Replicas) != c.own {
				t.Errorf("%+v: partition %d has grown to %d replicas, want its own factor", c, p.ID, len(p.Replicas))
			}
		}
		if topic.DefaultFactor || w.img.Parameters != nil {
			t.Errorf("%+v: the topic still grows, with the parameters %v; want neither", c, w.img.Parameters.All())
		}
	}
}

func TestOwnFactorEndsWithAnOperatorsChoiceOrTheTopic(t *testing.T) {
	for _, end := range []Command{SetReplicas{Topic: TopicID{1}, Nodes: []int32{1, 2}}, DeleteTopic{ID: TopicID{1}}} {
		w, _ := restoredWithOneReplica(t, 5)
		w.must(registerAtKeptLevel(2))
		w.must(end)
		if left := w.img.Parameters.All(); len(left) > 0 {
			t.Errorf("after %+v the parameters are %v, want none", end, left)
		}
	}
}
