// Package tally counts the client traffic of each topic. It also tracks which topics had traffic recently, so that
// periodic sampling does no work for idle topics.
package tally

import (
	"iter"
	"sync"
	"sync/atomic"
)

// Counts is the cumulative traffic of a topic.
type Counts struct{ RecordsIn, BytesIn, BytesOut int64 }

// Plus returns the sum of two counts.
func (c Counts) Plus(o Counts) Counts {
	return Counts{c.RecordsIn + o.RecordsIn, c.BytesIn + o.BytesIn, c.BytesOut + o.BytesOut}
}

// Topics holds the counters of the topics that have had traffic. K identifies a topic. The zero value is empty, and all
// methods may be called concurrently.
type Topics[K comparable] struct {
	all  sync.Map     // K -> *counters
	size atomic.Int64 // the number of entries in all

	observer atomic.Pointer[func(topic K, records, bytes int)]

	mu     sync.Mutex // guards the fields below, and the fields of counters that are not atomic
	recent map[K]*counters
	pruned int64 // the size after the last removal of all deleted topics
}

type counters struct {
	recordsIn, bytesIn, bytesOut atomic.Int64
	recent                       atomic.Bool // the topic is in Topics.recent

	idle   Counts // the counts when the topic was last removed from Topics.recent
	swept  Counts // the counts at the last call of Sweep
	sweeps int    // the number of consecutive calls of Sweep that saw no change
}

func (c *counters) load() Counts {
	return Counts{c.recordsIn.Load(), c.bytesIn.Load(), c.bytesOut.Load()}
}

// In counts records that clients have written.
func (t *Topics[K]) In(topic K, records, bytes int) {
	c := t.of(topic)
	c.recordsIn.Add(int64(records))
	c.bytesIn.Add(int64(bytes))
	t.touch(topic, c)
	if observe := t.observer.Load(); observe != nil {
		(*observe)(topic, records, bytes)
	}
}

// ObserveIn passes each later call of In to f, which must not block.
func (t *Topics[K]) ObserveIn(f func(topic K, records, bytes int)) { t.observer.Store(&f) }

// Out counts bytes that clients have read.
func (t *Topics[K]) Out(topic K, bytes int) {
	if bytes > 0 {
		c := t.of(topic)
		c.bytesOut.Add(int64(bytes))
		t.touch(topic, c)
	}
}

func (t *Topics[K]) of(topic K) *counters {
	c, ok := t.all.Load(topic)
	if !ok {
		if c, ok = t.all.LoadOrStore(topic, &counters{}); !ok {
			t.size.Add(1)
		}
	}
	return c.(*counters)
}

// touch marks a topic as recent. The caller must have updated the counters first, so that a concurrent Sweep sees
// either the update or the mark.
func (t *Topics[K]) touch(topic K, c *counters) {
	if c.recent.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recent == nil {
		t.recent = map[K]*counters{}
	}
	t.recent[topic] = c
	c.recent.Store(true)
}

// All iterates over the counts of all topics, which can include deleted ones.
func (t *Topics[K]) All() iter.Seq2[K, Counts] {
	return func(yield func(K, Counts) bool) {
		t.all.Range(func(topic, c any) bool { return yield(topic.(K), c.(*counters).load()) })
	}
}

// Recent is a topic that has had traffic recently.
type Recent[K comparable] struct {
	Topic K
	Now   Counts
	Idle  Counts // the counts before the topic became recent
}

// RecentOf returns the topics that have had traffic in any of the tallies since the third most recent call of Sweep.
// The counts are summed over all tallies.
func RecentOf[K comparable](tallies ...*Topics[K]) []Recent[K] {
	topics := map[K]bool{}
	for _, t := range tallies {
		t.mu.Lock()
		for topic := range t.recent {
			topics[topic] = true
		}
		t.mu.Unlock()
	}
	list := make([]Recent[K], 0, len(topics))
	for topic := range topics {
		sum := Recent[K]{Topic: topic}
		for _, t := range tallies {
			if entry, ok := t.all.Load(topic); ok {
				c := entry.(*counters)
				t.mu.Lock()
				sum.Now, sum.Idle = sum.Now.Plus(c.load()), sum.Idle.Plus(c.idle)
				t.mu.Unlock()
			}
		}
		list = append(list, sum)
	}
	return list
}

// Sweep must be called periodically. It ends the recent state of topics without traffic, and forgets the topics for
// which exists returns false. It checks all topics only when their number has doubled.
func (t *Topics[K]) Sweep(exists func(K) bool) {
	t.mu.Lock()
	for topic, c := range t.recent {
		if now := c.load(); now != c.swept {
			c.swept, c.sweeps = now, 0
			continue
		}
		c.sweeps++
		if c.sweeps < 2 {
			continue
		}
		c.recent.Store(false)
		if c.load() != c.swept { // The writer may have seen the mark before it was cleared.
			c.recent.Store(true)
			continue
		}
		c.idle = c.swept
		delete(t.recent, topic)
	}
	prune := t.size.Load() > 2*t.pruned
	t.mu.Unlock()
	if !prune {
		return
	}
	for topic := range t.All() {
		if exists(topic) {
			continue
		}
		if _, deleted := t.all.LoadAndDelete(topic); deleted {
			t.size.Add(-1)
		}
	}
	t.mu.Lock()
	t.pruned = t.size.Load()
	t.mu.Unlock()
}
