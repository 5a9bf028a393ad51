package plan

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// separate puts each partition into a topic of its own, so that only the totals matter.
func (w world) separate() {
	for i := range w.parts {
		w.parts[i].Topic, w.parts[i].ID = fmt.Sprint("t", i), 0
	}
}

// share names one topic on one broker.
type share struct {
	topic  string
	broker int32
}

func sumOfSquares[K comparable](counts map[K]int) (sum int) {
	for n := range maps.Values(counts) {
		sum += n * n
	}
	return sum
}

// Without racks, the replicas of each topic and the totals both end up within one, whatever the sizes are.
func TestEveryTopicIsSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := genWorld(t, 8, 40, 0, 1, false)
		after := w.after(Make(w.brokers, w.parts, w.o))
		counts := map[string][]int{}
		for _, p := range after.parts {
			for _, name := range []string{p.Topic, "the cluster"} {
				if counts[name] == nil {
					counts[name] = make([]int, len(w.brokers))
				}
				for _, id := range p.Replicas {
					counts[name][id-1]++
				}
			}
		}
		for name, n := range counts {
			if slices.Max(n)-slices.Min(n) > 1 {
				t.Fatalf("%s has %v replicas", name, n)
			}
		}
	})
}

// A new topic has no bytes yet, and a new broker leads all of it.
func TestEmptyTopicIsSpread(t *testing.T) {
	brokers, parts := grown(4, 1, 60, 3)
	for i := range brokers {
		brokers[i].Rack = ""
	}
	for i := range int32(12) {
		parts = append(parts, Partition{Topic: "clicks", ID: i, Replicas: []int32{4, i%3 + 1, (i+1)%3 + 1}})
	}
	plan := Make(brokers, parts, Options{})
	var leads, replicas [4]int
	for _, p := range (world{parts: parts}).after(plan).parts[60:] {
		leads[p.Replicas[0]-1]++
		for _, id := range p.Replicas {
			replicas[id-1]++
		}
	}
	if leads != [4]int{3, 3, 3, 3} || replicas != [4]int{9, 9, 9, 9} {
		t.Errorf("the topic has %v leaders and %v replicas", leads, replicas)
	}
	for _, l := range plan.After {
		if l.Leaders != 18 || l.Replicas != 54 {
			t.Errorf("%+v", l)
		}
	}
}

// A new broker gets its share of many small topics, or of a few large ones, and no other replica moves.
func TestNewBrokerAmongManyPartitions(t *testing.T) {
	const partitions = 12_000
	for _, perTopic := range []int{1, 2, 3, 4000} {
		t.Run(fmt.Sprint(perTopic), func(t *testing.T) {
			brokers, parts := grown(4, 1, partitions, 3)
			for i := range brokers {
				brokers[i].Rack = ""
			}
			for i := range parts {
				parts[i].Topic, parts[i].ID = fmt.Sprint("topic", i/perTopic), int32(i%perTopic)
			}
			plan, moved := Make(brokers, parts, Options{}), 0
			for _, m := range plan.Moves {
				moved += len(m.Added)
			}
			for _, l := range plan.After {
				if l.Leaders != partitions/4 || l.Replicas != 3*partitions/4 || moved != l.Replicas {
					t.Errorf("%+v after %d moves", l, moved)
				}
			}
		})
	}
}
