package meta

import (
	"iter"
	"slices"
)

// TopicChange is the difference between two images for one topic ID. Old is nil if the topic was added, and New is nil
// if it was removed.
type TopicChange struct{ Old, New *Topic }

// ID returns the topic's ID.
func (c TopicChange) ID() TopicID {
	if c.New != nil {
		return c.New.ID
	}
	return c.Old.ID
}

// TopicChanges returns the topics that differ between an image and i, each once. Removed topics come first, so that a
// name is free before another topic takes it. The argument old may be any image, or nil for an empty one.
//
// If i is a recent successor of old, the cost is proportional to the number of changes. Otherwise all topics are
// compared. Topics are compared by pointer, so after a snapshot was installed, every topic counts as changed.
func (i *Image) TopicChanges(old *Image) []TopicChange {
	if old == nil {
		old = &Image{}
	}
	var removed, others []TopicChange
	compare := func(was, now *Topic) {
		switch {
		case was == now:
		case now == nil:
			removed = append(removed, TopicChange{Old: was})
		default:
			others = append(others, TopicChange{was, now})
		}
	}
	if ids, ok := i.topics.journal.Since(old.topics.journal); ok {
		for _, id := range slices.Backward(ids) {
			compare(old.TopicByID(id), i.TopicByID(id))
		}
		return append(removed, others...)
	}
	for was := range old.Topics() {
		if i.TopicByID(was.ID) == nil {
			compare(was, nil)
		}
	}
	for now := range i.Topics() {
		compare(old.TopicByID(now.ID), now)
	}
	return append(removed, others...)
}

// Partitions yields the old and the new version of each partition that differs. The old version is nil for an added
// partition, and the new version is nil if the topic was removed.
func (c TopicChange) Partitions() iter.Seq2[*Partition, *Partition] {
	return func(yield func(old, next *Partition) bool) {
		was, now := c.Old.partitions(), c.New.partitions()
		if sameSlice(was, now) {
			return
		}
		for k := range max(len(was), len(now)) {
			var old, next *Partition
			if k < len(was) {
				old = &was[k]
			}
			if k < len(now) {
				next = &now[k]
			}
			if (old == nil || next == nil || !old.same(next)) && !yield(old, next) {
				return
			}
		}
	}
}

func (t *Topic) partitions() []Partition {
	if t == nil {
		return nil
	}
	return t.Partitions
}

// same reports whether o is an unchanged copy of p. Commands never modify the slices and values that a partition refers
// to, so it is enough to compare their addresses.
func (p *Partition) same(o *Partition) bool {
	return p.Epoch == o.Epoch && sameSlice(p.Replicas, o.Replicas) && sameSlice(p.Removing, o.Removing) &&
		p.Recovery == o.Recovery && p.Loss == o.Loss && p.Reassign == o.Reassign
}

func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }
