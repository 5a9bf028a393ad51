// Package persistent provides maps and sets whose versions share memory, so that a new version costs only what it
// changes.
//
// A version is written by one goroutine and then published. From then on it is never written again, and any number of
// goroutines may read it or Fork it without a lock. The zero value of each type is empty and ready for use.
package persistent

import (
	"cmp"
	"iter"

	"github.com/tidwall/btree"
)

// degree limits a node of a tree to 31 entries. A change copies one node on each level.
const degree = 16

// Sorted is a map that iterates in the order of its keys.
type Sorted[K cmp.Ordered, V any] struct{ tree btree.Map[K, V] }

// Fork returns a new version in constant time. Writing to it does not affect m, which must not be written again.
func (m *Sorted[K, V]) Fork() Sorted[K, V] {
	tree := m.tree // Copy writes to its receiver, which other goroutines may be reading
	return Sorted[K, V]{*tree.Copy()}
}

// Len is the number of entries.
func (m *Sorted[K, V]) Len() int { return m.tree.Len() }

// Get returns the value of a key, or the zero value.
func (m *Sorted[K, V]) Get(key K) V {
	value, _ := m.tree.Get(key)
	return value
}

// Set adds or replaces an entry.
func (m *Sorted[K, V]) Set(key K, value V) {
	if m.tree.Len() == 0 {
		m.tree = *btree.NewMap[K, V](degree)
	}
	m.tree.Set(key, value)
}

// Delete removes an entry if it exists.
func (m *Sorted[K, V]) Delete(key K) { m.tree.Delete(key) }

// All yields the entries in order. The map must not be written meanwhile.
func (m *Sorted[K, V]) All() iter.Seq2[K, V] { return m.tree.Scan }

// Values is like All, but yields only the values.
func (m *Sorted[K, V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) { m.tree.Scan(func(_ K, value V) bool { return yield(value) }) }
}

// From is like Values, but skips the keys before first.
func (m *Sorted[K, V]) From(first K) iter.Seq[V] {
	return func(yield func(V) bool) { m.tree.Ascend(first, func(_ K, value V) bool { return yield(value) }) }
}
