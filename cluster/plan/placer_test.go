package plan

import (
	"slices"
	"testing"
)

func brokersInRacks(racks ...string) (brokers []Broker) {
	for i, rack := range racks {
		brokers = append(brokers, Broker{ID: int32(i + 1), Rack: rack, Alive: true})
	}
	return brokers
}

func TestResizeRegardsRacksAndInSyncReplicas(t *testing.T) {
	type ids = []int32
	brokers := brokersInRacks("a", "a", "b", "b", "c", "d")
	brokers[5].Alive = false
	for name, c := range map[string]struct {
		replicas, inSync ids
		factor           int
		want             ids
	}{
		"new racks first":            {ids{1}, ids{1}, 3, ids{1, 3, 5}},
		"too few brokers are alive":  {ids{1}, ids{1}, 6, nil},
		"a shared rack is removed":   {ids{1, 2, 3}, ids{1, 2, 3}, 2, ids{1, 3}},
		"the preferred leader stays": {ids{5, 1, 3}, ids{1, 3, 5}, 1, ids{5}},
		"in-sync replicas stay":      {ids{5, 1, 2}, ids{1, 2}, 2, ids{1, 2}},
	} {
		p := Partition{Topic: "t", Replicas: c.replicas}
		got, ok := NewPlacer(brokers, []Partition{p}).Resize(p, c.inSync, c.factor)
		if !slices.Equal(got, c.want) || ok != (c.want != nil) {
			t.Errorf("%s: %v, %t; want %v", name, got, ok, c.want)
		}
	}
}

func TestResizeSpreadsItsChoices(t *testing.T) {
	p := Partition{Topic: "t", Replicas: []int32{1}}
	placer := NewPlacer(brokersInRacks("", "", "", ""), nil)
	counts := make([]int, 5)
	for range 30 {
		replicas, _ := placer.Resize(p, p.Replicas, 3)
		for _, id := range replicas {
			counts[id]++
		}
	}
	if !slices.Equal(counts[1:], []int{30, 20, 20, 20}) {
		t.Error(counts[1:])
	}
}
