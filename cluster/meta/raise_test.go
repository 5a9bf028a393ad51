package meta

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// defaults is a cluster of one broker with features, and topics: "auto" and the internal "__own" with the default factor, "asked"
// with one that was asked for.
func defaults(t *testing.T) *world {
	w := &world{t: t, img: NewImage()}
	w.must(RegisterBroker{Broker: Broker{ID: 1, Incarnation: 1}})
	w.must(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel, FeatureBalsa: 1}})
	one := [][]int32{{1}, {1}, {1}, {1}}
	w.must(CreateTopic{ID: TopicID{1}, Name: "auto", Partitions: one, DefaultFactor: true})
	w.must(CreateTopic{ID: TopicID{2}, Name: "asked", Partitions: one})
	w.must(CreateTopic{ID: TopicID{3}, Name: "__own", Internal: true, Partitions: one[:2], DefaultFactor: true})
	return w
}

func (w *world) join(id int32, rack string) {
	w.must(RegisterBroker{Broker: Broker{
		ID: id, Incarnation: 1, Rack: rack, Features: map[string]FeatureRange{FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureBalsa: {0, 1}},
	}})
}

// A cluster that grows gives topics with the default factor more replicas, internal ones first and a few at a time, and
// spreads preferred leaders; topics whose factor was asked for, and later those whose factor is set by hand, stay as they are.
func TestRaise(t *testing.T) {
	w := defaults(t)
	led := func(TopicID, int32) bool { return true }
	if got := Raise(w.img, 3, 8, w.img.Unfenced, led, Space{}); len(got) > 0 {
		t.Fatalf("one broker: %+v", got)
	}
	w.join(2, "")
	if got := Raise(w.img, 3, 8, w.img.Unfenced, led, Space{}); len(got) > 0 {
		t.Fatalf("two replicas survive no more than one: %+v", got)
	}
	if got := Raise(w.img, 2, 8, w.img.Unfenced, led, Space{}); len(got) != 6 || len(got[0].Nodes) != 2 {
		t.Fatalf("two are asked for: %+v", got)
	}
	w.join(3, "")
	w.join(4, "")
	w.must(DrainBroker{ID: 4, Drained: true})
	steps := 0
	for {
		next := Raise(w.img, 3, 2, w.img.Unfenced, led, Space{})
		if len(next) == 0 {
			break
		}
		if len(next) > 2 || steps == 0 && next[0].Topic != (TopicID{3}) {
			t.Fatalf("step %d: %+v", steps, next)
		}
		steps++
		for _, c := range next {
			w.must(c)
		}
		if more := Raise(w.img, 3, 2, w.img.Unfenced, led, Space{}); len(more) > 0 {
			t.Fatalf("%d are under way: %+v", len(next), more)
		}
		for _, c := range next {
			_, p, _ := w.img.Lookup(c.Topic, c.Partition)
			if !slices.Equal(p.Reassign.Before, []int32{1}) || len(p.Reassign.Adding) != 2 {
				t.Fatalf("%+v", p.Reassign)
			}
			w.must(ReplicasAdded{Topic: c.Topic, Partition: c.Partition, IDs: p.Reassign.Adding})
		}
	}
	leaders := map[string][3]int{}
	for name, want := range map[string]int{"auto": 3, "asked": 1, "__own": 3} {
		for _, p := range w.img.Topic(name).Partitions {
			counts := leaders[name]
			counts[p.Replicas[0].Node-1]++
			leaders[name] = counts
			if len(p.Replicas) != want || len(p.Removing) > 0 || slices.Contains(p.Members(), 4) {
				t.Errorf("%s: %+v", name, p)
			}
		}
	}
	// Each topic is spread, and the remainders avoid broker 1, which leads all of "asked".
	if steps != 3 || leaders["auto"] != [3]int{1, 2, 1} || leaders["__own"] != [3]int{0, 1, 1} {
		t.Errorf("%d steps, preferred leaders %v", steps, leaders)
	}

	// A partition without a leader waits, and one that cannot be copied does not block the others.
	w.must(CreateTopic{ID: TopicID{4}, Name: "late", Partitions: [][]int32{{1}, {1}}, DefaultFactor: true})
	second := func(_ TopicID, p int32) bool { return p == 1 }
	if got := Raise(w.img, 3, 1, w.img.Unfenced, second, Space{}); len(got) != 1 || got[0].Partition != 1 {
		t.Errorf("%+v", got)
	}
	w.must(RaiseFactor{Topic: TopicID{4}, Partition: 0, Epoch: -1, Nodes: []int32{1, 2, 3}})
	w.must(FenceBroker{ID: 3, Incarnation: 1})
	w.must(DrainBroker{ID: 4})
	got := Raise(w.img, 3, 1, w.img.Unfenced, led, Space{})
	if len(got) != 1 || got[0].Partition != 1 || len(got[0].Nodes) != 3 || slices.Contains(got[0].Nodes, 3) {
		t.Errorf("%+v", got)
	}
	w.must(DrainBroker{ID: 4, Drained: true})
	w.must(UnfenceBroker{ID: 3, Incarnation: 1})
	w.must(DeleteTopic{ID: TopicID{4}})

	// By hand, once and for all.
	w.must(SetReplicas{Topic: TopicID{1}, Partition: 0, Epoch: -1, Nodes: []int32{2}})
	got = Raise(w.img, 3, 8, w.img.Unfenced, led, Space{})
	if len(got) > 0 || w.img.Topic("auto").DefaultFactor || !w.img.Topic("__own").DefaultFactor {
		t.Errorf("%+v", got)
	}
	w.refused(UpdateFeatures{Updates: []FeatureUpdate{{FeatureBalsa, 0, UnsafeDowngrade}}}, ErrInvalidUpdate)
	w.refused(RaiseFactor{Topic: TopicID{1}, Partition: 0, Epoch: -1, Nodes: []int32{2, 1}}, ErrInvalidFactor)
	w.refused(RaiseFactor{Topic: TopicID{3}, Partition: 0, Epoch: -1, Nodes: []int32{1, 2, 3}}, ErrInvalidFactor)
}

// Whichever brokers are alive, no replica is removed. New replicas are placed on live, undrained brokers, in unused
// racks while there are any, and the factor is reached as far as the brokers allow.
func TestRaiseProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		img := NewImage()
		do := func(c Command) {
			next, _, err := Apply(img, img.Version+1, c)
			if err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
			img = next
		}
		count := rapid.Int32Range(1, 6).Draw(t, "brokers")
		features := map[string]FeatureRange{FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureBalsa: {0, 1}}
		do(RegisterBroker{Broker: Broker{ID: 1, Incarnation: 1}})
		do(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel, FeatureBalsa: 1}})
		dead := map[int32]bool{}
		for id := int32(1); id <= count; id++ {
			do(RegisterBroker{Broker: Broker{ID: id, Incarnation: 1, Rack: fmt.Sprint(rapid.IntRange(1, 3).Draw(t, "rack")), Features: features}})
			dead[id] = rapid.IntRange(0, 4).Draw(t, "dead") == 0
		}
		alive := func(id int32) bool { return img.Brokers[id] != nil && !dead[id] }
		nodes := rapid.SliceOfNDistinct(rapid.Int32Range(1, count), 1, min(int(count), 3), rapid.ID[int32])
		do(CreateTopic{ID: TopicID{1}, Name: "t", Partitions: rapid.SliceOfN(nodes, 1, 6).Draw(t, "parts"), DefaultFactor: true})
		if count > 1 && rapid.Bool().Draw(t, "drained") {
			do(DrainBroker{ID: count, Drained: true})
		}
		factor := rapid.IntRange(1, 4).Draw(t, "factor")
		raised := map[int32][]int32{}
		led := func(id TopicID, part int32) bool {
			_, p, _ := img.Lookup(id, part)
			n := 0
			for _, r := range p.Replicas {
				if alive(r.Node) {
					n++
				}
			}
			return n > len(p.Replicas)/2
		}
		for _, c := range Raise(img, factor, 100, alive, led, Space{}) {
			raised[c.Partition] = c.Nodes
			do(c)
		}
		for _, p := range img.Topic("t").Partitions {
			before := p.Initial
			open, racks := 0, map[string]bool{}
			for id, b := range img.Brokers {
				if alive(id) && !b.draining() && !slices.ContainsFunc(before, func(r Replica) bool { return r.Node == id }) {
					open++
					racks[b.Rack] = true
				}
			}
			living := 0
			for _, r := range before {
				delete(racks, img.Brokers[r.Node].Rack)
				if alive(r.Node) {
					living++
				}
			}
			want := min(factor, len(before)+open)
			if want < factor {
				want -= 1 - want%2
			}
			want = max(len(before), want)
			if living <= len(before)/2 {
				want = len(before)
			}
			if len(p.Replicas) != want || len(p.Removing) > 0 || (want > len(before)) != (raised[p.ID] != nil) {
				t.Fatalf("%+v: %d replicas wanted", p, want)
			}
			fresh := 0
			for _, r := range p.Replicas {
				if slices.ContainsFunc(before, func(o Replica) bool { return o == r }) {
					continue
				}
				if !alive(r.Node) || img.Draining(r.Node) {
					t.Fatalf("a new replica on broker %d", r.Node)
				}
				if rack := img.Brokers[r.Node].Rack; racks[rack] {
					delete(racks, rack)
					fresh++
				}
			}
			if added := want - len(before); fresh < added && len(racks) > 0 {
				t.Fatalf("%+v: racks %v got none", p, racks)
			}
		}
	})
}
