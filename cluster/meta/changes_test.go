package meta

import (
	"bytes"
	"maps"
	"slices"

	"pgregory.net/rapid"
)

// checkTopicChanges applies the changes between two images to a model of the first, and expects the second.
func checkTopicChanges(t *rapid.T, old, next *Image) {
	byName := map[string]*Topic{}
	for topic := range old.Topics() {
		byName[topic.Name] = topic
	}
	removals := true
	for _, c := range next.TopicChanges(old) {
		if c.Old == c.New || c.Old != old.TopicByID(c.ID()) || c.New != next.TopicByID(c.ID()) {
			t.Fatalf("a change from %+v to %+v", c.Old, c.New)
		}
		if c.New == nil && !removals {
			t.Fatalf("%s is removed after another change", c.Old.Name)
		}
		removals = c.New == nil
		if c.Old != nil && byName[c.Old.Name] == c.Old {
			delete(byName, c.Old.Name)
		}
		if c.New != nil {
			byName[c.New.Name] = c.New
		}
		checkPartitionChanges(t, c)
	}
	if !slices.Equal(slices.Sorted(maps.Keys(byName)), next.TopicNames()) {
		t.Fatalf("the changes give the topics %v, want %v", slices.Sorted(maps.Keys(byName)), next.TopicNames())
	}
	for name, topic := range byName {
		if next.Topic(name) != topic {
			t.Fatalf("the change of %s is missing", name)
		}
	}
}

func checkPartitionChanges(t *rapid.T, c TopicChange) {
	model := &Topic{Partitions: slices.Clone(c.Old.partitions())}
	for old, next := range c.Partitions() {
		switch {
		case old == nil:
			model.Partitions = append(model.Partitions, *next)
		case next == nil:
			model.Partitions = model.Partitions[:len(model.Partitions)-1]
		default:
			model.Partitions[next.ID] = *next
		}
	}
	if !bytes.Equal(EncodeResult(model), EncodeResult(&Topic{Partitions: c.New.partitions()})) {
		t.Fatalf("the changes give the partitions %+v, want %+v", model.Partitions, c.New.partitions())
	}
}

// checkCounts compares the counts that an image maintains with a count over all its topics.
func checkCounts(t *rapid.T, img *Image) {
	replicas, queues := map[int32]ReplicaCounts{}, map[string]int{}
	var factors [HardMaxReplicas + 1]int
	for topic := range img.Topics() {
		if topic.Queue != nil {
			queues[topic.Queue.VHost]++
		}
		if other, collides := img.collision(topic.Name); collides {
			t.Fatalf("%s collides with %s", topic.Name, other)
		}
		for _, p := range topic.Partitions {
			if topic.DefaultFactor {
				factors[len(p.Replicas)]++
			}
			for k, r := range slices.Concat(p.Replicas, p.Removing) {
				counts := replicas[r.Node]
				if k == 0 {
					counts.Leaders++
				}
				if k < len(p.Replicas) {
					counts.Replicas++
				} else {
					counts.Removing++
				}
				replicas[r.Node] = counts
			}
		}
	}
	if factors != img.topics.defaultFactors {
		t.Fatalf("the image counts the default factors %v, want %v", img.topics.defaultFactors, factors)
	}
	have := maps.Collect(img.topics.onBroker.All())
	maps.DeleteFunc(have, func(_ int32, c ReplicaCounts) bool { return c == ReplicaCounts{} })
	if !maps.Equal(have, replicas) || !maps.Equal(maps.Collect(img.topics.inVHost.All()), queues) {
		t.Fatalf("the image counts %v and %v, want %v and %v", have, maps.Collect(img.topics.inVHost.All()), replicas, queues)
	}
}
