// Package topology checks the topology of a Kafka Streams application (KIP-1071), and derives its tasks and internal
// topics from the partition counts of its source topics. It has no state.
package topology

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Limits of a topology. Kafka has none.
const (
	// MaxBytes limits the encoded topology.
	MaxBytes = 1 << 20
	// MaxSubtopologies limits the number of subtopologies.
	MaxSubtopologies = 10_000
	// MaxTasks limits the number of tasks, not counting standbys.
	MaxTasks = 100_000
	// MaxInputs limits the partitions that all tasks read together, which the list of endpoints names.
	MaxInputs = 1_000_000
	// maxIDLength limits a subtopology's ID, which every assignment repeats.
	maxIDLength = 255
)

// Subtopology is a part of a topology that runs as one task for each partition of its inputs.
type Subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology

// Topology is the topology of an application. It is immutable.
type Topology struct {
	Epoch int32
	// Subtopologies are in the order in which Kafka Streams numbers them.
	Subtopologies []Subtopology

	readers map[string]string // the subtopology that reads each source and repartition topic
}

// New returns a topology without checking it. It does not modify subtopologies, but keeps references into it.
func New(epoch int32, subtopologies []Subtopology) *Topology {
	t := &Topology{Epoch: epoch, Subtopologies: slices.Clone(subtopologies), readers: map[string]string{}}
	slices.SortStableFunc(t.Subtopologies, func(a, b Subtopology) int {
		x, y := a.SubtopologyID, b.SubtopologyID
		return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y))
	})
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		for _, topic := range Inputs(s) {
			t.readers[topic] = s.SubtopologyID
		}
	}
	return t
}

// Inputs returns the source and repartition topics that a subtopology reads.
func Inputs(s *Subtopology) []string {
	topics := slices.Clone(s.SourceTopics)
	for _, t := range s.RepartitionSourceTopics {
		topics = append(topics, t.Topic)
	}
	return topics
}

// Reader returns the ID of the subtopology that reads a topic.
func (t *Topology) Reader(topic string) (id string, ok bool) {
	id, ok = t.readers[topic]
	return id, ok
}

// Topics returns the sorted names of all topics that the subtopologies use.
func Topics(subtopologies []Subtopology) []string {
	var names []string
	for i := range subtopologies {
		s := &subtopologies[i]
		names = append(names, Inputs(s)...)
		names = append(names, s.RepartitionSinkTopics...)
		for _, changelog := range s.StateChangelogTopics {
			names = append(names, changelog.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Check returns an error if the topology cannot run, whichever topics exist. The message is meant for the client.
func (t *Topology) Check() error {
	switch {
	case t.Epoch < 0:
		return fmt.Errorf("the topology's epoch is %d, but must not be negative", t.Epoch)
	case len(t.Subtopologies) > MaxSubtopologies:
		return fmt.Errorf("the topology has %d subtopologies, and the limit is %d",
			len(t.Subtopologies), MaxSubtopologies)
	}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		if i > 0 && s.SubtopologyID == t.Subtopologies[i-1].SubtopologyID {
			return fmt.Errorf("two subtopologies have the ID %.255s", s.SubtopologyID)
		}
		if err := checkSubtopology(s); err != nil {
			return err
		}
	}

	// Every repartition topic must get a partition count, which does not depend on the counts of the source topics.
	counts := t.repartitionCounts(func(string) int32 { return 1 })
	for i := range t.Subtopologies {
		for _, topic := range t.Subtopologies[i].RepartitionSourceTopics {
			if counts[topic.Topic] == 0 {
				return fmt.Errorf("the repartition topic %s has no partition count, because no subtopology writes "+
					"to it or it is part of a loop without a source topic", topic.Topic)
			}
		}
	}
	return nil
}

func checkSubtopology(s *Subtopology) error {
	switch {
	case len(s.SubtopologyID) > maxIDLength:
		return fmt.Errorf("the ID of a subtopology has %d bytes, and the limit is %d",
			len(s.SubtopologyID), maxIDLength)
	case len(s.SourceTopics)+len(s.RepartitionSourceTopics) == 0:
		return fmt.Errorf("the subtopology %s has no source topics", s.SubtopologyID)
	}

	// Internal topics.
	for _, topic := range s.StateChangelogTopics {
		if topic.NumPartitions != 0 {
			return fmt.Errorf("the changelog topic %s must have an undefined partition count, but it is set to %d",
				topic.Topic, topic.NumPartitions)
		}
	}
	for _, topic := range s.RepartitionSourceTopics {
		if topic.NumPartitions < 0 {
			return fmt.Errorf("the repartition topic %s has a negative partition count", topic.Topic)
		}
	}

	// Copartition groups name topics by their index.
	for _, g := range s.CopartitionGroups {
		if !within(g.SourceTopics, len(s.SourceTopics)) ||
			!within(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return errors.New("a copartition group of the subtopology " + s.SubtopologyID + " names an unknown topic")
		}
	}
	return nil
}

func within(indexes []int16, n int) bool {
	return !slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= n })
}

// repartitionCounts returns the partition count of each repartition topic before joins are considered. A topic without
// a fixed count gets that of the first subtopology that writes to it, which is the largest known count of its inputs.
//
// The counts are those of Kafka's broker. With the classic protocol, Kafka Streams goes by the readers of a topic, and
// can derive another count after a merge or a foreign-key join of inputs with different counts.
func (t *Topology) repartitionCounts(partitions func(topic string) int32) map[string]int32 {
	// known is the largest known partition count of each subtopology's inputs.
	known := make([]int32, len(t.Subtopologies))
	readers := map[string][]int{}
	fixed := map[string]int32{}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		for _, topic := range s.SourceTopics {
			known[i] = max(known[i], partitions(topic))
		}
		for _, topic := range s.RepartitionSourceTopics {
			readers[topic.Topic] = append(readers[topic.Topic], i)
			if topic.NumPartitions > 0 {
				fixed[topic.Topic] = topic.NumPartitions
			}
		}
	}

	counts := map[string]int32{}
	decide := func(topic string, n int32) {
		counts[topic] = n
		for _, i := range readers[topic] {
			known[i] = max(known[i], n)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(fixed)) {
		decide(topic, fixed[topic])
	}

	visited := make([]bool, len(known))
	for progress := true; progress; {
		progress = false
		for i, done := range visited {
			n := known[i]
			if done || n == 0 {
				continue
			}
			visited[i] = true
			progress = true
			for _, topic := range t.Subtopologies[i].RepartitionSinkTopics {
				if counts[topic] == 0 {
					decide(topic, n)
				}
			}
		}
	}
	return counts
}
