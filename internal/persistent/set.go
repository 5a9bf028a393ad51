package persistent

import "github.com/tidwall/btree"

// Ordered is a type with a strict order. Two values are equal if neither is before the other.
type Ordered[T any] interface{ Before(T) bool }

// Set is a sorted set.
type Set[T Ordered[T]] struct{ tree btree.BTreeG[T] }

// Fork returns a new version in constant time. Writing to it does not affect s, which must not be written again.
func (s *Set[T]) Fork() Set[T] {
	tree := s.tree // Copy writes to its receiver, which other goroutines may be reading
	return Set[T]{*tree.Copy()}
}

// Len is the number of elements.
func (s *Set[T]) Len() int { return s.tree.Len() }

// Get returns the element that equals v, or the zero value.
func (s *Set[T]) Get(v T) T {
	stored, _ := s.tree.Get(v)
	return stored
}

// Add adds an element, or replaces an equal one.
func (s *Set[T]) Add(v T) {
	if s.tree.Len() == 0 {
		s.tree = *btree.NewBTreeGOptions(T.Before, btree.Options{Degree: degree, NoLocks: true})
	}
	s.tree.Set(v)
}

// Delete removes the element that equals v, if there is one.
func (s *Set[T]) Delete(v T) { s.tree.Delete(v) }

// Each calls yield with the elements in order, until it returns false. The set must not be written meanwhile.
func (s *Set[T]) Each(yield func(T) bool) { s.tree.Scan(yield) }

// EachFrom is like Each, but skips the elements before first.
func (s *Set[T]) EachFrom(first T, yield func(T) bool) { s.tree.Ascend(first, yield) }
