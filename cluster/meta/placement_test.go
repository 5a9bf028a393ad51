package meta

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// However uneven the cluster is, a topic that is created and then grown has these properties with racks of equal size:
//   - each partition is in as many racks as possible;
//   - the brokers' numbers of its leaders differ by at most one;
//   - their numbers of its replicas differ by at most two.
func TestPlaceSpreadsEachTopic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		racks := rapid.IntRange(1, 4).Draw(t, "racks")
		n := racks * rapid.IntRange(1, 4).Draw(t, "brokers per rack")
		img := NewImage()
		apply := func(c Command) {
			var err error
			if img, _, err = Apply(img, img.Version+1, c); err != nil {
				t.Fatal(err)
			}
		}
		var idle [][]int32
		for i := range n {
			apply(RegisterBroker{Broker: Broker{ID: int32(i + 1), Incarnation: 1, Rack: fmt.Sprint("r", i%racks)}})
			idle = append(idle, slices.Repeat([][]int32{{int32(i + 1)}}, rapid.IntRange(1, 30).Draw(t, "idle"))...)
		}
		apply(CreateTopic{ID: TopicID{1}, Name: "idle", Partitions: idle})

		factor := rapid.IntRange(1, min(n, 5)).Draw(t, "factor")
		leaders, replicas := make([]int, n), make([]int, n)
		check := func(parts [][]int32, err error) [][]int32 {
			if err != nil {
				t.Fatal(err)
			}
			for _, nodes := range parts {
				checkPlaced(t, nodes, factor, racks, n, nil)
				leaders[nodes[0]-1]++
				for _, id := range nodes {
					replicas[id-1]++
				}
			}
			if slices.Max(leaders)-slices.Min(leaders) > 1 || slices.Max(replicas)-slices.Min(replicas) > 2 {
				t.Fatalf("the topic has %v leaders and %v replicas", leaders, replicas)
			}
			return parts
		}
		count := rapid.IntRange(1, 30).Draw(t, "partitions")
		apply(CreateTopic{ID: TopicID{2}, Name: "t", Partitions: check(Place(img, count, factor, img.Unfenced, nil))})
		check(ValidateGrow(img, "t", int32(count+rapid.IntRange(1, 30).Draw(t, "added")), nil, nil, Policy{}))
	})
}
