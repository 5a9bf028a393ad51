// Package persistent provides maps and sets whose versions share memory, so that a new version costs only what it
// changes.
//
// A version is written by one goroutine and then published. From then on it is never written again, and any number of
// goroutines may read it or Fork it without a lock. The zero value of each type is empty and ready for use.
package persistent

import "iter"

// Sorted is a map that iterates in the order of its keys, which are strings.
type Sorted[V any] struct{ tree stringTree }

// Fork returns a new version in constant time. Writing to it does not affect m, which must not be written again.
func (m *Sorted[V]) Fork() Sorted[V] { return Sorted[V]{stringTree{m.tree.fork()}} }

// Len is the number of entries.
func (m *Sorted[V]) Len() int { return m.tree.len() }

// Get returns the value of a key, or the zero value.
func (m *Sorted[V]) Get(key string) V {
	value, _ := m.tree.get(key).(V)
	return value
}

// Set adds or replaces an entry.
func (m *Sorted[V]) Set(key string, value V) { m.tree.set(key, value) }

// Delete removes an entry if it exists.
func (m *Sorted[V]) Delete(key string) { m.tree.delete(key) }

// All yields the entries in order. The map must not be written meanwhile.
func (m *Sorted[V]) All() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		m.tree.ascend("", func(key string, value any) bool { return yield(key, value.(V)) })
	}
}

// Values is like All, but yields only the values.
func (m *Sorted[V]) Values() iter.Seq[V] { return m.From("") }

// From is like Values, but skips the keys before first.
func (m *Sorted[V]) From(first string) iter.Seq[V] {
	return func(yield func(V) bool) {
		m.tree.ascend(first, func(_ string, value any) bool { return yield(value.(V)) })
	}
}
