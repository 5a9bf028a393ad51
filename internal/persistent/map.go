package persistent

import (
	"hash/maphash"
	"iter"
)

// Map is an unordered map. It searches by the hash of a key, so a lookup compares integers and then a single key.
type Map[K comparable, V any] struct {
	byHash Sorted[uint64, *entry[K, V]]
	count  int
}

// entry is an immutable list of the entries whose keys have the same hash.
type entry[K comparable, V any] struct {
	key   K
	value V
	next  *entry[K, V]
}

var seed = maphash.MakeSeed()

// Fork returns a new version in constant time. Writing to it does not affect m, which must not be written again.
func (m *Map[K, V]) Fork() Map[K, V] { return Map[K, V]{m.byHash.Fork(), m.count} }

// Len is the number of entries.
func (m *Map[K, V]) Len() int { return m.count }

// Get returns the value of a key, or the zero value.
func (m *Map[K, V]) Get(key K) (value V) {
	if m.count == 0 {
		return value
	}
	return m.get(maphash.Comparable(seed, key), key)
}

// Set adds or replaces an entry.
func (m *Map[K, V]) Set(key K, value V) { m.set(maphash.Comparable(seed, key), key, value) }

// Delete removes an entry if it exists.
func (m *Map[K, V]) Delete(key K) { m.remove(maphash.Comparable(seed, key), key) }

// All yields the entries in an order that differs between processes. The map must not be written meanwhile.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := range m.byHash.Values() {
			for ; e != nil; e = e.next {
				if !yield(e.key, e.value) {
					return
				}
			}
		}
	}
}

func (m *Map[K, V]) get(hash uint64, key K) (value V) {
	for e := m.byHash.Get(hash); e != nil; e = e.next {
		if e.key == key {
			return e.value
		}
	}
	return value
}

func (m *Map[K, V]) set(hash uint64, key K, value V) {
	rest, found := m.byHash.Get(hash).without(key)
	m.byHash.Set(hash, &entry[K, V]{key, value, rest})
	if !found {
		m.count++
	}
}

func (m *Map[K, V]) remove(hash uint64, key K) {
	rest, found := m.byHash.Get(hash).without(key)
	switch {
	case !found:
		return
	case rest == nil:
		m.byHash.Delete(hash)
	default:
		m.byHash.Set(hash, rest)
	}
	m.count--
}

// without returns the list without a key.
func (e *entry[K, V]) without(key K) (rest *entry[K, V], found bool) {
	if e == nil {
		return nil, false
	}
	if e.key == key {
		return e.next, true
	}
	if rest, found = e.next.without(key); !found {
		return e, false
	}
	return &entry[K, V]{e.key, e.value, rest}, true
}
