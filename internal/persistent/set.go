package persistent

// Ordered is a type with a strict order. Two values are equal if neither is before the other.
type Ordered[T any] interface{ Before(T) bool }

// Set is a sorted set. Its elements should be pointers, because other values are copied to the heap.
type Set[T Ordered[T]] struct{ tree setTree }

func before[T Ordered[T]](a, b any) bool { return a.(T).Before(b.(T)) }

// Fork returns a new version in constant time. Writing to it does not affect s, which must not be written again.
func (s *Set[T]) Fork() Set[T] { return Set[T]{setTree{s.tree.fork()}} }

// Len is the number of elements.
func (s *Set[T]) Len() int { return s.tree.len() }

// Get returns the element that equals v, or the zero value.
func (s *Set[T]) Get(v T) T {
	stored, _ := s.tree.get(v).(T)
	return stored
}

// Add adds an element, or replaces an equal one.
func (s *Set[T]) Add(v T) { s.tree.add(v, before[T]) }

// Delete removes the element that equals v, if there is one.
func (s *Set[T]) Delete(v T) { s.tree.delete(v, before[T]) }

// Each calls yield with the elements in order, until it returns false. The set must not be written meanwhile.
func (s *Set[T]) Each(yield func(T) bool) { s.tree.scan(func(v any) bool { return yield(v.(T)) }) }

// EachFrom is like Each, but skips the elements before first.
func (s *Set[T]) EachFrom(first T, yield func(T) bool) {
	s.tree.ascend(first, func(v any) bool { return yield(v.(T)) })
}
