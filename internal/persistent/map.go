package persistent

import (
	"hash/maphash"
	"iter"
)

// Map is an unordered map. It searches by the hash of a key, so a lookup compares integers and then a single key.
type Map[K comparable, V any] struct {
	byHash hashTree // of *entry[K, V]
	count  int
}

// entry is an immutable list of the entries whose keys have the same hash.
type entry[K comparable, V any] struct {
	key   K
	value V
	next  *entry[K, V]
}

var seed = maphash.MakeSeed()

// MapOf returns a Map with the entries of m.
func MapOf[K comparable, V any](m map[K]V) (to Map[K, V]) {
	for key, value := range m {
		to.Set(key, value)
	}
	return to
}

// Fork returns a new version in constant time. Writing to it does not affect m, which must not be written again.
func (m *Map[K, V]) Fork() Map[K, V] { return Map[K, V]{hashTree{m.byHash.fork()}, m.count} }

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
		for _, list := range m.byHash.scan {
			for e := list.(*entry[K, V]); e != nil; e = e.next {
				if !yield(e.key, e.value) {
					return
				}
			}
		}
	}
}

// Keys yields the keys in the order of All.
func (m *Map[K, V]) Keys() iter.Seq[K] {
	return func(yield func(K) bool) {
		for key := range m.All() {
			if !yield(key) {
				return
			}
		}
	}
}

// list returns the entries with a hash.
func (m *Map[K, V]) list(hash uint64) *entry[K, V] {
	e, _ := m.byHash.get(hash).(*entry[K, V])
	return e
}

func (m *Map[K, V]) get(hash uint64, key K) (value V) {
	for e := m.list(hash); e != nil; e = e.next {
		if e.key == key {
			return e.value
		}
	}
	return value
}

func (m *Map[K, V]) set(hash uint64, key K, value V) {
	rest, found := m.list(hash).without(key)
	m.byHash.set(hash, &entry[K, V]{key, value, rest})
	if !found {
		m.count++
	}
}

func (m *Map[K, V]) remove(hash uint64, key K) {
	rest, found := m.list(hash).without(key)
	switch {
	case !found:
		return
	case rest == nil:
		m.byHash.delete(hash)
	default:
		m.byHash.set(hash, rest)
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
